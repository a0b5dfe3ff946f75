/**
 * Makes a node look like an older release to its peers: it advertises only that release's features, and the simulator
 * fails if a peer sends it a newer entry or message.
 */
import { decodeEntryBatch, forEachEntry, NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { Network, Socket, SocketHandlers } from '../../../protocol/platform/env.js';
import { FrameWriter } from '../../../protocol/wire/frame.js';
import { addMessage, decodeMessage } from '../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../protocol/wire/version-floor.js';

const LENGTH_PREFIX_BYTES = 4;

/**
 * The entry format version that each peer message requires, if it is above the floor. Responses are not listed, because the
 * simulated member runs the current code and so sends requests that an older release would not.
 */
const MIN_VERSION_BY_MESSAGE: Readonly<Record<string, number>> = {};

/** Wraps the network of a node that simulates, or once simulated, a release with the given entry format version. */
export function asOlderRelease(network: Network, entriesVersion: number): Network {
  const wrapSocket = (socket: Socket): Socket => {
    const write = rewriteHandshake(
      (feature) => downgradeFeature(feature, entriesVersion),
      (data) => socket.write(data),
    );
    return {
      remote: socket.remote,
      buffered: () => socket.buffered(),
      write,
      pause: () => socket.pause(),
      resume: () => socket.resume(),
      end: () => socket.end(),
      destroy: () => socket.destroy(),
    };
  };
  const wrapHandlers = (handlers: SocketHandlers): SocketHandlers => {
    const data = rewriteHandshake(
      (feature) => upgradeFeature(feature, entriesVersion),
      (chunk) => handlers.data(chunk),
    );
    return {
      open: () => handlers.open(),
      data,
      drain: () => handlers.drain(),
      close: (error) => handlers.close(error),
    };
  };
  return {
    connect: (address, handlers) => wrapSocket(network.connect(address, wrapHandlers(handlers))),
    listen: (address, accept, done) =>
      network.listen(address, (socket) => wrapHandlers(accept(wrapSocket(socket))), done),
  };
}

/** Converts a feature string of an outgoing handshake to the older release's format. */
function downgradeFeature(feature: string, entriesVersion: number): string {
  return feature
    .replace(/^(start:.*)-\d+$/, `$1-${entriesVersion}`)
    .replace(/^entries:.*/, `entries:${entriesVersion}`);
}

/**
 * Converts a feature string of an incoming handshake that contains a boot ID to the current format, which the node's
 * data directory uses.
 */
function upgradeFeature(feature: string, entriesVersion: number): string {
  // The node runs the current code, so as a leader it would begin newer rules if it saw only newer peers.
  if (Number(/^entries:(\d+)$/.exec(feature)?.[1]) > entriesVersion)
    return `entries:${Math.max(entriesVersion, OLDEST_PEER_ENTRY_VERSION)}`;
  return feature.replace(/^(met:.*)-\d+$/, `$1-${NEWEST_ENTRY_VERSION}`);
}

/** True if a release with the given entry format version would reject this message and close the connection. */
export function isRejectedByOlderRelease(message: WireMessage, entriesVersion: number): boolean {
  if (message.kind !== 'append') return (MIN_VERSION_BY_MESSAGE[message.kind] ?? 1) > entriesVersion;
  return message.runs.some((bytes) => {
    const { first } = decodeEntryBatch(bytes);
    let newest = 1;
    forEachEntry(bytes, first, first, (_, __, ___, version) => {
      newest = version;
    });
    return newest > entriesVersion;
  });
}

/**
 * Wraps one direction of a connection, and rewrites the features in its first frame if that is a hello or welcome. It
 * holds data back until that frame is complete, because the network and a proxy can split a write.
 */
function rewriteHandshake<T>(
  mapFeature: (feature: string) => string,
  forward: (data: Buffer) => T,
): (data: Buffer) => T | true {
  let held: Buffer | null = Buffer.alloc(0);
  return (chunk) => {
    if (held === null) return forward(chunk);
    const data = Buffer.concat([held, chunk]);
    const end = LENGTH_PREFIX_BYTES + (data.length < LENGTH_PREFIX_BYTES ? 0 : data.readUInt32BE(0));
    held = data.length < end ? data : null;
    if (held !== null) return true;
    const message = decodeMessage(data.subarray(LENGTH_PREFIX_BYTES, end));
    if (message.kind !== 'hello' && message.kind !== 'welcome') return forward(data);
    const writer = new FrameWriter();
    addMessage(writer, { ...message, features: message.features.map(mapFeature) });
    return forward(Buffer.concat([writer.take() ?? data, data.subarray(end)]));
  };
}
