/**
 * Detects the sources that Node.js ends like complete ones after it has discarded a part of them. It has no public
 * signal for that, so this file reads internal state, which `source-loss.ci.test.ts` checks on real sources.
 */
import type { IncomingMessage } from 'node:http';
import type { Http2Stream } from 'node:http2';
import { Readable } from 'node:stream';

export interface LossWatch {
  /** Why bytes are missing, as the rest of a sentence about the stream. Undefined if none are known to be missing. */
  findProblem(hasEnded: boolean): string | undefined;
  stop(): void;
}

const CANCELLED = 'was cancelled or closed before its end';
const ANSWERED = 'is a request whose body Node.js has discarded, because the response was sent first';

export const NO_LOSS: LossWatch = { findProblem: () => undefined, stop() {} };

/** Passes each piece that is pushed to the stream through `map`. Returns a function that ends this. */
export function interceptPush(stream: Readable, map: (piece: unknown) => unknown): () => void {
  const { push } = stream;
  const descriptor = Object.getOwnPropertyDescriptor(stream, 'push');
  const value: Readable['push'] = (piece, encoding) => push.call(stream, map(piece), encoding);
  Reflect.defineProperty(stream, 'push', { value, configurable: true, writable: true });
  return () =>
    void (descriptor ? Reflect.defineProperty(stream, 'push', descriptor) : Reflect.deleteProperty(stream, 'push'));
}

/** Returns the stream itself, or the one under a request of the compatibility API. `node:http2` exports no such class. */
export function findHttp2Stream(source: Readable): Http2Stream | undefined {
  return [source, Reflect.get(source, 'stream')].find((stream) => stream instanceof Readable && 'rstCode' in stream) as
    | Http2Stream
    | undefined;
}

export function watchNodeStream(source: Readable): LossWatch {
  // An `import` of `node:http` also loads the HTTP client undici, which would delay the start of every process.
  if (source instanceof process.getBuiltinModule('node:http').IncomingMessage) return watchHttp1(source);
  const http2 = findHttp2Stream(source);
  return http2 === undefined ? NO_LOSS : watchHttp2(http2);
}

/** Once the response is sent, a server drops the body of an unread request, and reports no disconnect any more. */
function watchHttp1(message: IncomingMessage): LossWatch {
  const { headers, socket, complete } = message;
  const isDumped = () => Reflect.get(message, '_dumped') === true;
  const isEmpty = headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) === 0;
  // A mock of a request may lack a connection, and a client's response reports every loss as an error.
  if (!socket?.once || !message.method || isEmpty || (complete && !isDumped())) return NO_LOSS;
  const onClose = () => void (message.complete || message.destroy());
  socket.once('close', onClose);
  // Marks the request as being read, unless its buffer is already full.
  message.read(0);
  return {
    findProblem() {
      if (isDumped()) return ANSWERED;
      return socket.destroyed && !message.complete && !message.errored ? CANCELLED : undefined;
    },
    stop: () => void socket.off('close', onClose),
  };
}

/** Closing a stream also ends it, so only an end that arrives while the stream is open comes from the sender. */
function watchHttp2(stream: Http2Stream): LossWatch {
  if (stream.endAfterHeaders) return NO_LOSS;
  let hasEnd: boolean = Reflect.get(stream, '_readableState').ended;
  let problem: string | undefined;
  if (stream.closed && (stream.aborted || stream.rstCode !== 0)) problem = CANCELLED;
  else if (stream.closed && 'respond' in stream) problem = ANSWERED;
  const stop = interceptPush(stream, (piece) => {
    if (piece === null && !hasEnd && stream.closed) problem ??= CANCELLED;
    hasEnd ||= piece === null;
    return piece;
  });
  return { findProblem: (hasEnded) => problem ?? (hasEnded && !stream.readableEnded ? CANCELLED : undefined), stop };
}

/** Closing a `FileHandle` cancels its web stream despite the lock, which the reader sees as a normal end. */
export function watchWebStream(stream: ReadableStream<unknown>): LossWatch {
  const controller = internalStateOf(internalStateOf(stream)?.['controller']);
  const cancel = controller?.['cancelAlgorithm'];
  if (controller === undefined || typeof cancel !== 'function') return NO_LOSS;
  let problem: string | undefined;
  controller['cancelAlgorithm'] = function (this: unknown, ...args: unknown[]) {
    problem = CANCELLED;
    return Reflect.apply(cancel, this, args);
  };
  return { findProblem: () => problem, stop() {} };
}

function internalStateOf(owner: unknown): Record<string, unknown> | undefined {
  const key = Object.getOwnPropertySymbols(owner ?? {}).find(({ description }) => description === 'kState');
  return key && Reflect.get(owner as object, key);
}
