/** Simulates a member of an older release, as others see it: it sends only the features of that release, and refuses later entries and messages. */
import { decodeEntryBatch, ENTRIES_VERSION, forEachEntry } from '../../node/raft/run.js';
import type { Network, Socket, SocketHandlers } from '../../protocol/env.js';
import { FrameWriter } from '../../protocol/frame.js';
import type { Message } from '../../protocol/messages.js';
import { addMessage, decodeMessage } from '../../protocol/wire.js';

/** Bytes of the length before each frame. */
const PREFIX_BYTES = 4;

/**
 * Messages between members that need a later version of entries than the first. Answers are not listed, because the simulated member runs the present release,
 * and sends questions that an older one would not.
 */
const MESSAGE_VERSIONS: Readonly<Record<string, number>> = {
  room: 2,
  record: 2,
  clock_ask: 3,
  behind: 3,
  stopping: 3,
  replica_stopped: 4,
  replica_state: 4,
  rebuild_request: 4,
  rebuild: 4,
  skipped: 4,
  digest: 4,
  overdue: 4,
  addresses: 4,
};

/** The network of a member that understands entries up to that version, or that once ran such a release. */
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
    const data = rewriteHandshake(upgradeFeature, (chunk) => handlers.data(chunk));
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

/** Features in the form of that release. The first release sends none. Names of starts tell the understood version only from version 3 on. */
function downgradeFeature(feature: string, entriesVersion: number): string[] {
  if (entriesVersion === 1) return [];
  const name = entriesVersion < 3 ? feature.replace(/^(start:.*)-\d+$/, '$1') : feature;
  return [name.replace(/^entries:.*/, `entries:${entriesVersion}`)];
}

/** In the member's folder, all names of starts have the present form. */
function upgradeFeature(feature: string): string[] {
  return [feature.replace(/^met:\d+-[0-9a-f]+$/, `$&-${ENTRIES_VERSION}`)];
}

/** True for a message that such a member would refuse, together with its connection. */
export function isRejectedByOlderRelease(message: Message, entriesVersion: number): boolean {
  if (message.kind !== 'append') return (MESSAGE_VERSIONS[message.kind] ?? 1) > entriesVersion;
  return message.runs.some((bytes) => {
    const { first } = decodeEntryBatch(bytes);
    let newest = 1;
    forEachEntry(bytes, first, first, (_, __, ___, version) => {
      newest = version;
    });
    return newest > entriesVersion;
  });
}

/** Passes on one direction of a connection, with changed features. The direction begins with a complete hello or welcome. */
function rewriteHandshake<T>(
  mapFeature: (feature: string) => string[],
  forward: (data: Buffer) => T,
): (data: Buffer) => T {
  let isHandshakeDone = false;
  return (data) => {
    if (isHandshakeDone) return forward(data);
    isHandshakeDone = true;
    const end = PREFIX_BYTES + data.readUInt32BE(0);
    const message = decodeMessage(data.subarray(PREFIX_BYTES, end));
    if (message.kind !== 'hello' && message.kind !== 'welcome') return forward(data);
    const writer = new FrameWriter();
    addMessage(writer, { ...message, features: message.features.flatMap(mapFeature) });
    return forward(Buffer.concat([writer.take() ?? data, data.subarray(end)]));
  };
}
