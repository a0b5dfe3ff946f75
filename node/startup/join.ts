/**
 * Makes a node a member of an existing cluster. It draws its incarnation, asks any member to be admitted, and is told the other members. The rest happens by
 * itself: the cluster connects to the node, sends it the log, and moves shards to it. If the node is killed at any moment, its next start goes on from there,
 * because its identity is saved before others learn of it.
 */

import { connect } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { FieldError } from '../../protocol/fields.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { isComplete } from '../network/bootstrap.js';
import { type Identity, writeIdentity } from '../storage/identity.js';
import type { Environment } from '../world/world.js';
import { type IdentityOptions, type LoadedIdentity, loadIdentity, persistIdentity } from './own-identity.js';

/** Longest wait for the answer, ms: the cluster may be busy with an election, or with another member. */
const JOIN_TIMEOUT_MS = 60_000;
/** Longest wait for a connection, ms: the members may be starting at the same time. */
const CONNECT_TIMEOUT_MS = 20_000;

/** The node that joins, and the members that it asks. */
export interface JoinOptions extends IdentityOptions {
  /** The address at which it will listen. The others connect to it, unless `advertise` names another one. */
  readonly listen: string;
  readonly advertise?: string;
  /** Addresses of one or more members. */
  readonly join: readonly string[];
}

/**
 * Makes the node a member. Does nothing if it is one already. Afterwards it can be booted without a list of members.
 * @throws ConcordError START_FAILED, or the reason why the cluster refuses it
 */
export async function join(env: Environment, options: JoinOptions): Promise<void> {
  const loaded = await fromCallbackNonNull<LoadedIdentity>((done) => loadIdentity(env, options, done));
  // Save the identity before others learn of it.
  const identity = loaded.stored ?? loaded.identity;
  if (loaded.stored === null)
    await fromCallback<Identity | null>((done) => persistIdentity(env.files, options.data, loaded, done));
  // A member must not wait for the cluster, which may need it for a majority. It reports a new address once it runs.
  if (!isComplete(identity)) await requestAdmission(env, options, identity);
}

async function requestAdmission(env: Environment, options: JoinOptions, identity: Identity): Promise<void> {
  await using cluster = await connect({
    nodes: options.join,
    cluster: identity.cluster,
    clientId: `${options.id} joins`,
    timeout_ms: CONNECT_TIMEOUT_MS,
    env,
  });
  const { value } = await cluster.command('member.join', [identity.node, addressOf(options), identity.incarnation], {
    timeout_ms: JOIN_TIMEOUT_MS,
  });
  await fromCallback<void>((done) => writeIdentity(env.files, options.data, withMembership(identity, value), done));
}

function addressOf({ advertise, listen }: JoinOptions): string {
  return advertise || listen;
}

function withMembership(identity: Identity, value: unknown): Identity {
  try {
    const [cluster, shards, firstMembers, members, asOf] = OPERATIONS['member.join'].result.check(value);
    const peers = members.filter(([id]) => id !== identity.node);
    return {
      ...identity,
      cluster,
      firstMembers,
      shards,
      members: Object.fromEntries(peers.map(([id, , incarnation]) => [id, incarnation])),
      addresses: Object.fromEntries(members.map(([member, address]) => [member, address])),
      asOf,
    };
  } catch (error) {
    if (!(error instanceof FieldError)) throw error;
    throw new ConcordError(
      'START_FAILED',
      `cannot join: the cluster returned an invalid list of members: ${error.message}`,
    );
  }
}

/** The result of a call with a callback. */
export function fromCallback<T>(call: (done: (error: Error | null, value: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => call((error, value) => (error === null ? resolve(value) : reject(error))));
}

/** Like `called`, for a call whose value is null only if it fails. */
export function fromCallbackNonNull<T>(
  call: (done: (error: Error | null, value: T | null) => void) => void,
): Promise<T> {
  return fromCallback(call) as Promise<T>;
}
