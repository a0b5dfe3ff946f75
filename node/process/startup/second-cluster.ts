/**
 * Detects that a node has bootstrapped a second cluster while its original one is running. This is the last defence for
 * a manual start with unchanged settings: only surviving members know its past, and they connect within seconds.
 */

import { existsSync, writeFileSync } from 'node:fs';
import { ConcordError } from '../../../protocol/errors.js';
import { syncDirectory } from '../../../protocol/platform/durable-directory.js';
import type { Network, SocketHandlers } from '../../../protocol/platform/env.js';
import type { MessageOf } from '../../../protocol/wire/messages.js';
import type { Environment } from '../../environment/environment.js';
import { clusterName } from '../../network/bootstrap.js';
import { tryDecodeHello } from '../../network/raw-frames.js';
import type { Identity } from '../../storage/identity.js';
import { SECOND_CLUSTER_FILE } from '../../storage/node-files.js';
import type { NodeConfig } from '../config/config.js';
import { lostDataError } from './bootstrap-guard.js';

/** How long after startup a second cluster is stopped. Later it may hold data, so former peers are only rejected. */
const SECOND_CLUSTER_WINDOW_MS = 60_000;
const FRAME_LENGTH_BYTES = 4;

type NodeDataLocation = Pick<NodeConfig, 'id' | 'data'>;
export type BootstrappedIdentity = Pick<Identity, 'node' | 'incarnation' | 'cluster'>;
type Hello = MessageOf<'hello'>;

/** @throws ConcordError BAD_CONFIG if an earlier start found that the data directory holds a second cluster */
export function checkSecondCluster(location: NodeDataLocation): void {
  if (existsSync(`${location.data}/${SECOND_CLUSTER_FILE}`)) throw secondClusterError(location);
}

/** Wraps the environment so that `stop` is called if a member of the former cluster connects soon after startup. */
export function watchForFormerCluster(
  env: Environment,
  location: NodeDataLocation,
  getIdentity: () => BootstrappedIdentity | undefined,
  stop: (error: Error) => void,
): Environment {
  const { network, scheduler } = env;
  const deadline = scheduler.now() + SECOND_CLUSTER_WINDOW_MS;
  const inspect = (chunk: Buffer) => {
    // A `hello` that arrives in several pieces is missed, which is fine because the peer retries.
    const hello = tryDecodeHello(chunk.subarray(FRAME_LENGTH_BYTES));
    const identity = getIdentity();
    if (hello === null || identity === undefined || !isFromFormerCluster(hello, identity)) return;
    // Without this file, a service manager could restart the node, which would then serve the second cluster.
    writeFileSync(`${location.data}/${SECOND_CLUSTER_FILE}`, `${hello.id} at ${hello.address}\n`, { flush: true });
    syncDirectory(location.data);
    stop(secondClusterError(location));
  };
  const watchedNetwork: Network = {
    connect: (...args) => network.connect(...args),
    listen: (address, accept, ...rest) =>
      network.listen(
        address,
        (socket) => {
          const handlers = accept(socket);
          if (scheduler.now() > deadline) return handlers;
          return onFirstChunk(handlers, (chunk) => socket.certified !== false && inspect(chunk));
        },
        ...rest,
      ),
  };
  return { ...env, network: watchedNetwork };
}

/** True if the sender is in another cluster of the same name, and knows this node under another incarnation. */
export function isFromFormerCluster(
  hello: Pick<Hello, 'role' | 'to' | 'bootstrapped' | 'as_of' | 'recorded' | 'cluster'>,
  identity: BootstrappedIdentity,
): boolean {
  const knowsOtherIncarnation =
    hello.to === identity.node && hello.recorded !== '' && hello.recorded !== identity.incarnation;
  const hasSameClusterName =
    hello.cluster !== identity.cluster && clusterName(hello.cluster) === clusterName(identity.cluster);
  // A node that has joined holds a cluster map at once, but is bootstrapped only after its first peer connection.
  const isMember = hello.bootstrapped || hello.as_of > 0;
  return hello.role === 'peer' && isMember && knowsOtherIncarnation && hasSameClusterName;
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

function secondClusterError(location: NodeDataLocation): ConcordError {
  const advice = `To keep the second cluster instead, stop the old members and delete ${location.data}/${SECOND_CLUSTER_FILE}.`;
  const { message } = lostDataError(
    location,
    'it bootstrapped a second cluster there while members of its original cluster were running',
    advice,
  );
  // No restart can help: the second cluster may have accepted writes, so an operator must choose.
  return new ConcordError('BAD_CONFIG', message);
}
