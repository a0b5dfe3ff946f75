/**
 * Joins a node to an existing cluster. The node generates its incarnation, asks any member to admit it, and receives
 * the member list. The cluster then connects to it, sends it the log and moves shards to it. A node that is killed at
 * any point resumes on its next start, because its identity is durable before any peer learns it.
 */

import { connect } from '../../../protocol/client/index.js';
import { FieldError } from '../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../protocol/errors.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import type { Environment } from '../../environment/environment.js';
import { hasMembersDigest } from '../../network/bootstrap.js';
import { type Identity, writeIdentity } from '../../storage/identity.js';
import { type IdentityOptions, type LoadedIdentity, loadIdentity, persistIdentity } from './load-identity.js';

/** Timeout of the join command. It is long because the cluster may be busy with an election or membership change. */
const JOIN_TIMEOUT_MS = 60_000;
const JOIN_RETRY_MS = 100;
/** Timeout for reaching a member. It is long because the members may be starting together with the joining node. */
export const CONNECT_TIMEOUT_MS = 20_000;

export interface JoinOptions extends IdentityOptions {
  /** The joining node's listen address. Peers connect to it unless `advertise` is set. */
  readonly listen: string;
  readonly advertise?: string;
  readonly join: readonly string[];
}

/**
 * Makes the node a member, unless it already is one. It can then be booted without a list of members. `onRequest`
 * is called before the node waits for the cluster. Returns false if the node was already a member.
 * @throws ConcordError START_FAILED, or the error with which the cluster rejects the node
 */
export async function join(env: Environment, options: JoinOptions, onRequest?: () => void): Promise<boolean> {
  const loaded = await fromCallbackNonNull<LoadedIdentity>((done) => loadIdentity(env, options, done));
  // Persist the identity before any peer learns it.
  const identity = loaded.stored ?? loaded.identity;
  if (loaded.stored === null)
    await fromCallback<Identity | null>((done) => persistIdentity(env.files, options.data, loaded, done));
  // An existing member must not wait for the cluster, which may need it for a quorum. It reports a new address later.
  if (hasMembersDigest(identity)) return false;
  onRequest?.();
  await requestAdmission(env, options, identity);
  return true;
}

async function requestAdmission(env: Environment, options: JoinOptions, identity: Identity): Promise<void> {
  await using cluster = await connect({
    nodes: options.join,
    cluster: identity.cluster,
    clientId: `${options.id} joins`,
    timeout_ms: CONNECT_TIMEOUT_MS,
    env: { ...env, purpose: 'operator' },
  });
  const deadline = env.scheduler.now() + JOIN_TIMEOUT_MS;
  const request = (): Promise<{ readonly value: unknown }> =>
    cluster
      .command('member.join', [identity.node, advertisedAddressOf(options), identity.incarnation], {
        timeout_ms: JOIN_TIMEOUT_MS,
      })
      .catch(async (error: ConcordError) => {
        // The first leader of a new cluster can receive the command before it has logged the initial members.
        if (error.code !== 'NOT_FOUNDED' || env.scheduler.now() >= deadline) throw error;
        await new Promise<void>((resolve) => env.scheduler.after(JOIN_RETRY_MS, resolve));
        return request();
      });
  const { value } = await request();
  await fromCallback<void>((done) => writeIdentity(env.files, options.data, applyJoinResponse(identity, value), done));
}

function advertisedAddressOf({ advertise, listen }: JoinOptions): string {
  return advertise || listen;
}

function applyJoinResponse(identity: Identity, value: unknown): Identity {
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

export function fromCallback<T>(call: (done: (error: Error | null, value: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => call((error, value) => (error === null ? resolve(value) : reject(error))));
}

/** Like `fromCallback`, for a call whose value is null only if it fails. */
export function fromCallbackNonNull<T>(
  call: (done: (error: Error | null, value: T | null) => void) => void,
): Promise<T> {
  return fromCallback(call) as Promise<T>;
}
