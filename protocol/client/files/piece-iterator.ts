/**
 * Builds the iterators between an upload's source and its chunks. A suspended generator would keep its last value in
 * memory, which is a chunk for each upload that waits for its turn.
 */

export const END: IteratorReturnResult<undefined> = { done: true, value: undefined };

export interface PieceIterator<T> extends AsyncIterable<T> {
  next(): Promise<IteratorResult<T, undefined>>;
  return(): Promise<IteratorReturnResult<undefined>>;
  /** Ends the iteration without waiting for a pending `next`. Can be called more than once. */
  readonly close: () => void;
}

/** Calls `onClose` once: when `read` reports the end or fails, or when the iterator is closed. */
export function createIterator<T>(read: () => Promise<IteratorResult<T>>, onClose?: () => void): PieceIterator<T> {
  let isClosed = false;
  const close = () => {
    if (isClosed) return;
    isClosed = true;
    onClose?.();
  };
  const iterator = {
    close,
    async next() {
      try {
        const result = isClosed ? END : await read();
        if (result.done === true) close();
        return result;
      } catch (error) {
        close();
        throw error;
      }
    },
    async return() {
      close();
      return END;
    },
    [Symbol.asyncIterator]: (): AsyncIterator<T> => iterator,
  };
  return iterator;
}
