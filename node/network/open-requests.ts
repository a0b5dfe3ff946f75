/** The unanswered requests of one connection, so that a revoked permission can end them. */

interface OpenRequest<T> {
  /** Null if the client has reused the correlation, so that responses cannot be matched to requests. */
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

  /** A request has its response. Returns false if the response must be dropped, because the request was cancelled. */
  complete(correlation: number): boolean {
    const open = this.#byCorrelation.get(correlation);
    if (open === undefined) return true;
    if (--open.pendingResponses === 0) this.#byCorrelation.delete(correlation);
    return !open.isCancelled;
  }

  /** Cancels the requests for which `whyNot` returns an error, and returns these errors by correlation. */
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
