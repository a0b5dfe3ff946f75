/** Start-time fair queueing: flows share a resource equally by bytes, and a flow that uses little is served next. */

export interface Flow {
  /** The virtual time at which the flow has paid for its last turn. */
  paidAt: number;
}

export class FairShare {
  /** Virtual time: the bytes that a flow would have been served if it had always been waiting. */
  now = 0;

  /** Returns the flow whose turn it is. Of equals, the first wins. */
  next<F extends Flow>(flows: Iterable<F>, isReady: (flow: F) => boolean): F | undefined {
    let next: F | undefined;
    for (const flow of flows) if ((next === undefined || flow.paidAt < next.paidAt) && isReady(flow)) next = flow;
    return next;
  }

  /** An idle flow saves nothing up. */
  charge(flow: Flow, bytes: number): void {
    this.now = Math.max(this.now, flow.paidAt);
    flow.paidAt = this.now + bytes;
  }
}
