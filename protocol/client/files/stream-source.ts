/**
 * Opens an application's stream for upload. A stream yields its bytes only once, and a consumed stream looks like an
 * empty one, so without these checks an upload would replace a file with no content or with a part of it.
 */
import { ReadStream } from 'node:fs';
import { Readable } from 'node:stream';
import { throwInvalid } from '../session/arguments.js';

export interface UploadSource {
  readonly pieces: AsyncIterable<unknown>;
  /** The size of the source in bytes, or null if it is unknown. */
  readonly totalBytes: number | null;
  /** Closes the source, whether or not it was read to the end. */
  close(): void;
}

/** The pieces that no application can change, whose chunks therefore need no copy. */
export const ownPieces = new WeakSet<object>();

/** Returns the bytes in a buffer that no application can change. A piece must be owned before the upload waits. */
export function toOwnPiece(piece: Uint8Array): Buffer {
  if (ownPieces.has(piece)) return piece as Buffer;
  const copy = Buffer.allocUnsafe(piece.length);
  copy.set(piece);
  ownPieces.add(copy);
  return copy;
}

type Stream = AsyncIterable<unknown>;

/** The streams and iterators that an upload has open. */
const openStreams = new WeakSet<Stream>();
/** The streams and iterators of which an upload may have taken bytes. An iterator has no such state of its own. */
const usedStreams = new WeakSet<Stream>();

const CONSUMED = 'was already consumed, for example by a body parser or an earlier upload';
const SHARED = 'is in use by another reader or upload';

function rejectStream(problem: string): never {
  return throwInvalid(
    `the source stream ${problem}, so nothing was stored; pass a new stream, or the content as a Buffer`,
  );
}

/** Leaves a rejected stream open, because it may belong to another reader. @throws ConcordError INVALID */
export function openStream(source: Stream): UploadSource {
  if (openStreams.has(source)) rejectStream(SHARED);
  if (source instanceof ReadableStream) return openWebStream(source);
  if (source instanceof Readable) return openNodeStream(source);
  // An iterable that is neither an iterator nor another library's stream can start again for each upload.
  if (!('next' in source || 'pipe' in source)) return { pieces: source, totalBytes: null, close() {} };
  return openIterator(source);
}

/** An error event before the first read would crash the process. The stream's reader still gets the error later. */
export function suppressErrorEvent(stream: Readable): void {
  stream.on('error', () => {});
}

/**
 * A stream keeps buffering while its upload waits. If it reuses its buffer, each piece would overwrite the buffered
 * ones before the upload can copy them. Returns a function that ends the copying.
 */
function copyPushedPieces(stream: Readable): () => void {
  const { push } = stream;
  const descriptor = Object.getOwnPropertyDescriptor(stream, 'push');
  const value: Readable['push'] = (piece, encoding) =>
    push.call(stream, piece instanceof Uint8Array ? toOwnPiece(piece) : piece, encoding);
  Reflect.defineProperty(stream, 'push', { value, configurable: true, writable: true });
  return () =>
    void (descriptor ? Reflect.defineProperty(stream, 'push', descriptor) : Reflect.deleteProperty(stream, 'push'));
}

function openNodeStream(stream: Readable): UploadSource {
  const wasRead = stream.readableDidRead;
  // A failed upload discards what it has read, so a retry would store only the end.
  if (wasRead && (stream.readableEnded || usedStreams.has(stream))) rejectStream(CONSUMED);
  // A stream that has failed reports its own error, which names the cause.
  if (stream.readableAborted && !stream.errored) rejectStream('was destroyed before its end');
  // An application that passes on the rest of a stream has stopped reading it.
  if (wasRead && stream.readableFlowing === true && stream.listenerCount('data') > 0) rejectStream(SHARED);

  suppressErrorEvent(stream);
  openStreams.add(stream);
  // A `readable` listener stops the flow, which would drain the stream while the upload waits for the cluster. Any
  // other stream gets no listener yet, because a server can send `100 Continue` at the first one.
  const onReadable = () => {};
  const isHeld = () => stream.listeners('readable').includes(onReadable);
  if (stream.readableFlowing === true) stream.on('readable', onReadable);

  const isRequest = isHttpRequest(stream);
  // These streams of Node.js allocate each piece.
  const stopCopying = isRequest || stream instanceof ReadStream ? undefined : copyPushedPieces(stream);
  let emitted = 0;
  const iterate = () => {
    if (!wasRead && stream.readableDidRead) rejectStream(SHARED);
    if (!isHeld()) stream.on('readable', onReadable);
    // Every read emits `data`, including a read by another reader. That listener stays, so that a closed request
    // resumes as soon as it has no `readable` listener.
    stream.on('data', () => emitted++);
    return isRequest ? stream.iterator({ destroyOnReturn: false }) : stream[Symbol.asyncIterator]();
  };
  const pieces = checkAtEnd(iterate, (received) => {
    if (emitted > received) rejectStream(SHARED);
    if (wasRead && received === 0) rejectStream(CONSUMED);
  });
  const close = () => {
    openStreams.delete(stream);
    usedStreams.add(stream);
    stopCopying?.();
    // Even without a listener, `off()` makes the stream flow a tick later, which would drain it during a retry.
    if (isHeld()) stream.off('readable', onReadable);
    // Drain a request instead of destroying it, as its socket also carries the response.
    if (isRequest) stream.resume();
    else stream.destroy();
  };
  return { pieces, totalBytes: null, close };
}

export function isHttpRequest(stream: Readable): boolean {
  return 'httpVersion' in stream && 'method' in stream && typeof stream.method === 'string';
}

/** Uses a reader, because a web stream's iterator cannot be stopped while it is waiting for data. */
function openWebStream(stream: ReadableStream<unknown>): UploadSource {
  if (stream.locked) rejectStream('is locked, because another reader or upload has consumed it or is reading it');
  // Node.js accepts a web stream here, although its types do not.
  const wasRead = Readable.isDisturbed(stream as unknown as Readable);
  const reader = stream.getReader();
  const next = () => reader.read() as Promise<IteratorResult<unknown>>;
  const pieces = checkAtEnd(
    () => ({ next }),
    (received) => {
      if (wasRead && received === 0) rejectStream(CONSUMED);
    },
  );
  // `cancel()` rejects if the stream has already failed.
  return { pieces, totalBytes: null, close: () => void reader.cancel().catch(() => {}) };
}

/** Opens a generator or other iterator, or a stream of a library such as `readable-stream`. */
function openIterator(source: Stream): UploadSource {
  const { readableDidRead, readable } = source as Partial<Readable>;
  // Before version 4, `readable-stream` records only that a stream has ended.
  const wasRead = usedStreams.has(source) || (readableDidRead ?? readable === false);
  openStreams.add(source);
  const iterate = () => {
    usedStreams.add(source);
    return source[Symbol.asyncIterator]();
  };
  const pieces = checkAtEnd(iterate, (received) => {
    if (received > 0) return;
    if (wasRead) rejectStream(CONSUMED);
    usedStreams.delete(source);
  });
  return { pieces, totalBytes: null, close: () => void openStreams.delete(source) };
}

/**
 * Passes the pieces through, and calls `check` with their number before it reports the end. It is not a generator,
 * which would delay `return()` until the source has yielded its next piece.
 */
function checkAtEnd(iterate: () => AsyncIterator<unknown>, check: (received: number) => void): Stream {
  return {
    [Symbol.asyncIterator]() {
      const iterator = iterate();
      let received = 0;
      return {
        async next() {
          const result = await iterator.next();
          if (result.done === true) check(received);
          else received++;
          return result;
        },
        return: async () => (await iterator.return?.()) ?? { done: true, value: undefined },
      };
    },
  };
}
