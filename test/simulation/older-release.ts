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
const SINCE: Readonly<Record<string, number>> = {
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
export function asOlderRelease(network: Network, entries: number): Network {
  const speaking = (socket: Socket): Socket => {
    const write = greeting(
      (feature) => said(feature, entries),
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
  const hearing = (handlers: SocketHandlers): SocketHandlers => {
    const data = greeting(heard, (chunk) => handlers.data(chunk));
    return {
      open: () => handlers.open(),
      data,
      drain: () => handlers.drain(),
      close: (error) => handlers.close(error),
    };
  };
  return {
    connect: (address, handlers) => speaking(network.connect(address, hearing(handlers))),
    listen: (address, accept, done) => network.listen(address, (socket) => hearing(accept(speaking(socket))), done),
  };
}

/** Features in the form of that release. The first release sends none. Names of starts tell the understood version only from version 3 on. */
function said(feature: string, entries: number): string[] {
  if (entries === 1) return [];
  const name = entries < 3 ? feature.replace(/^(start:.*)-\d+$/, '$1') : feature;
  return [name.replace(/^entries:.*/, `entries:${entries}`)];
}

/** In the member's folder, all names of starts have the present form. */
function heard(feature: string): string[] {
  return [feature.replace(/^met:\d+-[0-9a-f]+$/, `$&-${ENTRIES_VERSION}`)];
}

/** True for a message that such a member would refuse, together with its connection. */
export function stopsOlderRelease(message: Message, entries: number): boolean {
  if (message.kind !== 'append') return (SINCE[message.kind] ?? 1) > entries;
  return message.runs.some((bytes) => {
    const { first } = decodeEntryBatch(bytes);
    let newest = 1;
    forEachEntry(bytes, first, first, (_, __, ___, version) => {
      newest = version;
    });
    return newest > entries;
  });
}

/** Passes on one direction of a connection, with changed features. The direction begins with a complete hello or welcome. */
function greeting<T>(change: (feature: string) => string[], pass: (data: Buffer) => T): (data: Buffer) => T {
  let greeted = false;
  return (data) => {
    if (greeted) return pass(data);
    greeted = true;
    const end = PREFIX_BYTES + data.readUInt32BE(0);
    const message = decodeMessage(data.subarray(PREFIX_BYTES, end));
    if (message.kind !== 'hello' && message.kind !== 'welcome') return pass(data);
    const writer = new FrameWriter();
    addMessage(writer, { ...message, features: message.features.flatMap(change) });
    return pass(Buffer.concat([writer.take() ?? data, data.subarray(end)]));
  };
}
