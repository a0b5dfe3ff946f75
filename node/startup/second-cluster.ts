/**
 * Detects that a node has bootstrapped a second cluster although its first one is alive. This is the last defence, for
 * a node that is started by hand with unchanged settings: only the surviving members know its past, and they connect to
 * it within seconds.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { decode } from '../../protocol/codec.js';
import type { Network, SocketHandlers } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { parseHello } from '../../protocol/hello.js';
import type { MessageOf } from '../../protocol/messages.js';
import type { NodeConfig } from '../config.js';
import { clusterName } from '../network/bootstrap.js';
import type { Identity } from '../storage/identity.js';
import type { Environment } from '../world/world.js';
import { lostDataError } from './founding.js';

/** After this time the new cluster may hold data that matters, so the node only rejects the old members, ms. */
const DETECTION_WINDOW_MS = 60_000;
const FRAME_LENGTH_BYTES = 4;
export const SECOND_CLUSTER_FILE = 'second-cluster';

type NodeLocation = Pick<NodeConfig, 'id' | 'data'>;
/** The identity of a node that has bootstrapped. */
export type BootstrappedIdentity = Pick<Identity, 'node' | 'incarnation' | 'cluster'>;
type Hello = MessageOf<'hello'>;

/** @throws ConcordError BAD_CONFIG if an earlier start found that the data directory holds a second cluster */
export function checkSecondCluster(location: NodeLocation): void {
  if (existsSync(`${location.data}/${SECOND_CLUSTER_FILE}`)) throw secondClusterError(location);
}

/** Returns a world that calls `stop` if a member of the node's former cluster connects soon after the start. */
export function watchForFormerCluster(
  env: Environment,
  location: NodeLocation,
  getIdentity: () => BootstrappedIdentity | undefined,
  stop: (error: Error) => void,
): Environment {
  const { network, scheduler } = env;
  const deadline = scheduler.now() + DETECTION_WINDOW_MS;
  const inspect = (chunk: Buffer) => {
    const hello = helloIn(chunk);
    const identity = getIdentity();
    if (hello === null || identity === undefined || !isFromFormerCluster(hello, identity)) return;
    // Without this file, a supervisor's restart would find an identity and serve the second cluster for good.
    writeFileSync(`${location.data}/${SECOND_CLUSTER_FILE}`, `${hello.id} at ${hello.address}\n`, { flush: true });
    stop(secondClusterError(location));
  };
  const watchedNetwork: Network = {
    connect: (...args) => network.connect(...args),
    listen: (address, accept, done, isFirst) =>
      network.listen(
        address,
        (socket) => {
          const handlers = accept(socket);
          if (scheduler.now() > deadline) return handlers;
          return onFirstChunk(handlers, (chunk) => socket.certified !== false && inspect(chunk));
        },
        done,
        isFirst,
      ),
  };
  return { ...env, network: watchedNetwork };
}

/** True if the sender is a member of another cluster of the same name, and has this node as a fellow member. */
export function isFromFormerCluster(
  hello: Pick<Hello, 'role' | 'to' | 'bootstrapped' | 'recorded' | 'cluster'>,
  identity: BootstrappedIdentity,
): boolean {
  const knowsOtherIncarnation =
    hello.to === identity.node && hello.recorded !== '' && hello.recorded !== identity.incarnation;
  const hasSameClusterName =
    hello.cluster !== identity.cluster && clusterName(hello.cluster) === clusterName(identity.cluster);
  return hello.role === 'peer' && hello.bootstrapped && knowsOtherIncarnation && hasSameClusterName;
}

function onFirstChunk(handlers: SocketHandlers, inspect: (chunk: Buffer) => void): SocketHandlers {
  let isFirst = true;
  return {
    open: (secret) => handlers.open(secret),
    data(chunk) {
      if (isFirst) inspect(chunk);
      isFirst = false;
      handlers.data(chunk);
    },
    drain: () => handlers.drain(),
    close: (error) => handlers.close(error),
  };
}

/** A hello that arrives in pieces is missed. Its sender retries. */
function helloIn(chunk: Buffer): Hello | null {
  try {
    const hello = parseHello(decode(chunk.subarray(FRAME_LENGTH_BYTES)));
    return hello instanceof ConcordError ? null : hello;
  } catch {
    return null;
  }
}

function secondClusterError(location: NodeLocation): ConcordError {
  const advice = `To keep the second cluster instead, stop the old members and delete ${location.data}/${SECOND_CLUSTER_FILE}.`;
  return lostDataError(
    location,
    'it bootstrapped a second cluster there while members of its original cluster were running',
    advice,
  );
}
