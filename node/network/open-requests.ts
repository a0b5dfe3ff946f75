/** The unanswered requests of one connection that wait at this node, so that a revoked permission can end them. */

interface Open<T> {
  /** More than one only if the client reuses a correlation. */
  readonly requests: T[];
  unanswered: number;
  isCancelled: boolean;
}

export class OpenRequests<T> {
  readonly #byCorrelation = new Map<number, Open<T>>();

  add(correlation: number, request: T): void {
    const open = this.#byCorrelation.get(correlation);
    if (open === undefined)
      this.#byCorrelation.set(correlation, { requests: [request], unanswered: 1, isCancelled: false });
    else {
      open.requests.push(request);
      open.unanswered++;
    }
  }

  /** A request has its answer. Returns false if the answer must be dropped, because the request was cancelled. */
  end(correlation: number): boolean {
    const open = this.#byCorrelation.get(correlation);
    if (open === undefined) return true;
    if (--open.unanswered === 0) this.#byCorrelation.delete(correlation);
    return !open.isCancelled;
  }

  /** Cancels the requests for which `whyNot` returns an error, and returns these errors by correlation. */
  cancel<E>(whyNot: (request: T) => E | null): Map<number, E> {
    const errors = new Map<number, E>();
    for (const [correlation, open] of this.#byCorrelation) {
      const error = open.isCancelled ? undefined : open.requests.map(whyNot).find((one) => one !== null);
      if (error === undefined || error === null) continue;
      open.isCancelled = true;
      errors.set(correlation, error);
    }
    return errors;
  }

  isCancelled(correlation: number): boolean {
    return this.#byCorrelation.get(correlation)?.isCancelled ?? false;
  }
}
