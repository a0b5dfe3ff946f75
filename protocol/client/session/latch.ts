/** A one-time event that any number of callers can await. */
export class Latch {
  resolve: () => void = () => {};
  reject: (error: unknown) => void = () => {};
  /** A rejection is never reported as unhandled, because awaiting the promise is optional. */
  readonly promise = new Promise<void>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });

  constructor() {
    this.promise.catch(() => {});
  }
}
