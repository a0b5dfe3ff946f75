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
import type { World } from '../world/world.js';
import { lostDataError } from './founding.js';

/** After this time the new cluster may hold data that matters, so the node only rejects the old members, ms. */
const WATCH_MS = 60_000;
const LENGTH_BYTES = 4;
export const SECOND_CLUSTER_FILE = 'second-cluster';

type Place = Pick<NodeConfig, 'id' | 'data'>;
/** The identity of a node that has bootstrapped. */
export type Membership = Pick<Identity, 'node' | 'incarnation' | 'cluster'>;
type Hello = MessageOf<'hello'>;

/** @throws ConcordError BAD_CONFIG if an earlier start found that the data directory holds a second cluster */
export function checkSecondCluster(place: Place): void {
  if (existsSync(`${place.data}/${SECOND_CLUSTER_FILE}`)) throw secondClusterError(place);
}

/** Returns a world that calls `stop` if a member of the node's former cluster connects soon after the start. */
export function watchForFormerCluster(
  world: World,
  place: Place,
  membership: () => Membership | undefined,
  stop: (error: Error) => void,
): World {
  const { network, scheduler } = world;
  const end = scheduler.now() + WATCH_MS;
  const inspect = (chunk: Buffer) => {
    const hello = helloIn(chunk);
    const own = membership();
    if (hello === null || own === undefined || !isFromFormerCluster(hello, own)) return;
    // Without this file, a supervisor's restart would find an identity and serve the second cluster for good.
    writeFileSync(`${place.data}/${SECOND_CLUSTER_FILE}`, `${hello.id} at ${hello.address}\n`, { flush: true });
    stop(secondClusterError(place));
  };
  const watching: Network = {
    connect: (...words) => network.connect(...words),
    listen: (address, accept, done, isFirst) =>
      network.listen(
        address,
        (socket) => {
          const handlers = accept(socket);
          if (scheduler.now() > end) return handlers;
          return onFirstChunk(handlers, (chunk) => socket.certified !== false && inspect(chunk));
        },
        done,
        isFirst,
      ),
  };
  return { ...world, network: watching };
}

/** True if the sender is a member of another cluster of the same name, and has this node as a fellow member. */
export function isFromFormerCluster(
  hello: Pick<Hello, 'role' | 'to' | 'bootstrapped' | 'recorded' | 'cluster'>,
  own: Membership,
): boolean {
  const knowsOtherData = hello.to === own.node && hello.recorded !== '' && hello.recorded !== own.incarnation;
  const isNamesake = hello.cluster !== own.cluster && clusterName(hello.cluster) === clusterName(own.cluster);
  return hello.role === 'peer' && hello.bootstrapped && knowsOtherData && isNamesake;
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
    const hello = parseHello(decode(chunk.subarray(LENGTH_BYTES)));
    return hello instanceof ConcordError ? null : hello;
  } catch {
    return null;
  }
}

function secondClusterError(place: Place): ConcordError {
  const keep = `To keep the second cluster instead, stop the old members and delete ${place.data}/${SECOND_CLUSTER_FILE}.`;
  return lostDataError(
    place,
    'it bootstrapped a second cluster there while members of its original cluster were running',
    keep,
  );
}
