/**
 * Opens an application's stream for upload. A stream yields its bytes only once, and a consumed stream looks like an
 * empty one, so without these checks an upload would replace a file with no content or with a part of it.
 */
import { ReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { throwInvalid } from '../session/arguments.js';
import { findHttp2Stream, interceptPush, type LossWatch, watchNodeStream, watchWebStream } from './source-loss.js';

export interface UploadSource {
  readonly pieces: AsyncIterable<unknown>;
  /** The size of the source in bytes, or null if it is unknown. */
  readonly totalBytes: number | null;
  /** Returns the size that a stream announces, or 0. The stream can still deliver another size. */
  findAnnouncedBytes?(): Promise<number>;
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
const DRAINED = 'is flowing without a reader and has lost its beginning, as after the exit of a child process';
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
  return interceptPush(stream, (piece) => (piece instanceof Uint8Array ? toOwnPiece(piece) : piece));
}

function rejectIfIncomplete(loss: LossWatch, hasEnded: boolean): void {
  const problem = loss.findProblem(hasEnded);
  if (problem === undefined) return;
  loss.stop();
  rejectStream(problem);
}

function openNodeStream(stream: Readable): UploadSource {
  const wasRead = stream.readableDidRead;
  // A failed upload discards what it has read, so a retry would store only the end.
  if (wasRead && (stream.readableEnded || usedStreams.has(stream))) rejectStream(CONSUMED);
  // A stream that has failed reports its own error, which names the cause.
  if (stream.readableAborted && !stream.errored) rejectStream('was destroyed before its end');
  // An application that passes on the rest of a stream has stopped reading it.
  if (wasRead && stream.readableFlowing === true) rejectStream(stream.listenerCount('data') > 0 ? SHARED : DRAINED);
  const loss = watchNodeStream(stream);
  rejectIfIncomplete(loss, false);

  suppressErrorEvent(stream);
  openStreams.add(stream);
  // A `readable` listener stops the flow, which would drain the stream while the upload waits. Node.js starts that flow
  // itself, as when a child process exits. Until then a stream gets no listener, because it would fill its buffer, and
  // a server can send `100 Continue` at the first one. HTTP/2 closes a request that is unread at its response.
  const onReadable = () => {};
  const isHeld = () => stream.listeners('readable').includes(onReadable);
  const hold = () => void (isHeld() || stream.on('readable', onReadable));
  if (stream.readableFlowing === true || findHttp2Stream(stream) !== undefined) hold();
  else stream.once('resume', hold);

  const isRequest = isHttpRequest(stream);
  // These streams of Node.js allocate each piece.
  const stopCopying = isRequest || stream instanceof ReadStream ? undefined : copyPushedPieces(stream);
  let emitted = 0;
  const iterate = () => {
    if (!wasRead && stream.readableDidRead) rejectStream(SHARED);
    hold();
    // Every read emits `data`, including a read by another reader. That listener stays, so that a closed request
    // resumes as soon as it has no `readable` listener.
    stream.on('data', () => emitted++);
    return isRequest ? stream.iterator({ destroyOnReturn: false }) : stream[Symbol.asyncIterator]();
  };
  const pieces = checkAtEnd(iterate, (received) => {
    rejectIfIncomplete(loss, true);
    if (emitted > received) rejectStream(SHARED);
    if (wasRead && received === 0) rejectStream(CONSUMED);
  });
  const close = () => {
    openStreams.delete(stream);
    usedStreams.add(stream);
    stopCopying?.();
    loss.stop();
    stream.off('resume', hold);
    // Even without a listener, `off()` makes the stream flow a tick later, which would drain it during a retry.
    if (isHeld()) stream.off('readable', onReadable);
    // Drain a request instead of destroying it, as its socket also carries the response.
    if (isRequest) stream.resume();
    else stream.destroy();
  };
  return { pieces, totalBytes: null, close, ...(!wasRead && { findAnnouncedBytes: () => findAnnouncedBytes(stream) }) };
}

async function findAnnouncedBytes(stream: Readable): Promise<number> {
  if (stream instanceof ReadStream) {
    const { path, start = 0, end = Number.POSITIVE_INFINITY } = stream as ReadStream & { start?: number; end?: number };
    // The stream itself reports a file that cannot be read.
    const stats = path ? await stat(path).catch(() => undefined) : undefined;
    return stats?.isFile() ? Math.min(stats.size, end + 1) - start : 0;
  }
  return ('httpVersion' in stream && Number(Reflect.get(stream, 'headers')?.['content-length'])) || 0;
}

export function isHttpRequest(stream: Readable): boolean {
  if ('httpVersion' in stream) return 'method' in stream && typeof stream.method === 'string';
  return 'respond' in stream && findHttp2Stream(stream) !== undefined;
}

/** Uses a reader, because a web stream's iterator cannot be stopped while it is waiting for data. */
function openWebStream(stream: ReadableStream<unknown>): UploadSource {
  if (stream.locked) rejectStream('is locked, because another reader or upload has consumed it or is reading it');
  // Node.js accepts a web stream here, although its types do not.
  const wasRead = Readable.isDisturbed(stream as unknown as Readable);
  const reader = stream.getReader();
  const loss = watchWebStream(stream);
  const next = () => reader.read() as Promise<IteratorResult<unknown>>;
  const pieces = checkAtEnd(
    () => ({ next }),
    (received) => {
      rejectIfIncomplete(loss, true);
      if (wasRead && received === 0) rejectStream(CONSUMED);
    },
  );
  // `cancel()` rejects if the stream has already failed.
  const close = () => void reader.cancel().catch(() => {});
  return { pieces, totalBytes: null, close };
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
