/** A promise that the caller need not await: its rejection is never an unhandled rejection. */
export class OptionalPromise<T> extends Promise<T> {
  #isObserved = false;

  /** Promises that the caller derives with `then` are ordinary ones. */
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  /** Settles as `source` does. If it rejects, calls `onReceived` if the caller has a handler, and else `onIgnored`. */
  static of<T>(source: Promise<T>, onIgnored: (error: unknown) => void, onReceived?: () => void): OptionalPromise<T> {
    const promise = new OptionalPromise<T>((resolve) => resolve(source));
    // This handler runs at least two microtasks from now, and the caller's `await` attaches its own after one.
    Promise.prototype.then.call(promise, undefined, (error: unknown) => {
      if (promise.#isObserved) onReceived?.();
      else onIgnored(error);
    });
    return promise;
  }

  // biome-ignore lint/suspicious/noThenProperty: `await`, `catch` and `finally` all call this method of a subclass.
  override then<A = T, B = never>(
    onFulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.#isObserved = true;
    return super.then(onFulfilled, onRejected);
  }
}
