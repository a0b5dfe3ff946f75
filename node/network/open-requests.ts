/** Tracks a connection's in-flight requests, so that they can be cancelled if a permission is revoked. */

interface OpenRequest<T> {
  /** Null if the client has reused the correlation number, so that responses cannot be matched to requests. */
  request: T | null;
  pendingResponses: number;
  isCancelled: boolean;
}

export class OpenRequests<T> {
  readonly #byCorrelation = new Map<number, OpenRequest<T>>();

  add(correlation: number, request: T): void {
    const open = this.#byCorrelation.get(correlation);
    if (open === undefined) this.#byCorrelation.set(correlation, { request, pendingResponses: 1, isCancelled: false });
    else {
      open.request = null;
      open.pendingResponses++;
    }
  }

  /** Completes a request. Returns false if its response must be dropped because the request was cancelled. */
  complete(correlation: number): boolean {
    const open = this.#byCorrelation.get(correlation);
    if (open === undefined) return true;
    if (--open.pendingResponses === 0) this.#byCorrelation.delete(correlation);
    return !open.isCancelled;
  }

  /** Cancels the requests for which `errorFor` returns an error, and returns those errors by correlation number. */
  cancel<E>(errorFor: (request: T | null) => E | null): Map<number, E> {
    const errors = new Map<number, E>();
    for (const [correlation, open] of this.#byCorrelation) {
      const error = open.isCancelled ? null : errorFor(open.request);
      if (error === null) continue;
      open.isCancelled = true;
      errors.set(correlation, error);
    }
    return errors;
  }

  isCancelled(correlation: number): boolean {
    return this.#byCorrelation.get(correlation)?.isCancelled ?? false;
  }
}
