/**
 * Decides when and how a worker waits for jobs, from the results of its fetches and waits. A fetch and a wait can be in
 * flight together, and a cancelled wait can still get a wakeup, so every state accepts every result.
 */

/**
 * The probable state of the queue. `backlog`: it has more jobs, so a settlement fetches. `drained`: the last jobs have
 * emptied it, so a settlement also waits. `contended`: it is drained, the worker has got a lone job while other workers
 * were waiting, and the worker has not waited since.
 */
type QueueForecast = 'backlog' | 'drained' | 'contended';

/** How an idle period has ended since the last fetch. `amongOthers`: further workers are waiting. */
type Wakeup = 'none' | 'alone' | 'amongOthers';

/** A `delivering` wait returns jobs. A `notifying` wait only reports that a job is ready. */
type WaitKind = 'delivering' | 'notifying';

export class WaitPlanner {
  #forecast: QueueForecast = 'backlog';
  #wakeup: Wakeup = 'none';
  #areJobsFrequent = false;
  /** True once the application has fetched with its own token, which a wait cannot store. */
  #isManual = false;

  get canSettleAndWait(): boolean {
    return this.#forecast !== 'backlog' && !this.#isManual;
  }

  get canFetchAndWait(): boolean {
    return !this.#isManual;
  }

  get shouldDeferWait(): boolean {
    return this.#forecast === 'contended' && !this.#areJobsFrequent;
  }

  /** `isSettling`: the waiting command also has settlements. */
  chooseWait(isSettling: boolean): WaitKind {
    if (isSettling && !this.canSettleAndWait) {
      const state = this.#isManual ? 'fetches manually' : 'expects a backlog';
      throw new Error(`internal error of the Concord client: a worker that ${state} cannot settle and wait`);
    }
    return this.#areJobsFrequent && !this.#isManual ? 'delivering' : 'notifying';
  }

  onManualFetch(): void {
    this.#isManual = true;
  }

  onFetched({ hasJobs, isQueueEmpty }: { readonly hasJobs: boolean; readonly isQueueEmpty: boolean }): void {
    if (this.#wakeup === 'none') this.#forecast = isQueueEmpty ? 'drained' : 'backlog';
    else this.#forecast = hasJobs && this.#wakeup === 'amongOthers' ? 'contended' : 'drained';
    this.#wakeup = 'none';
  }

  /** Call when a wait has been scheduled, or a settlement has started one. */
  onWaiting(): void {
    if (this.#forecast === 'contended') this.#forecast = 'drained';
  }

  onWakeup(hasOthers: boolean): void {
    this.#wakeup = hasOthers ? 'amongOthers' : 'alone';
  }

  onWaitDelivered(isDrained: boolean): void {
    this.#areJobsFrequent = true;
    this.#forecast = isDrained ? 'drained' : 'backlog';
  }

  /**
   * Returns the worker's next step after a wait without jobs. `hasWaited`: the command was pending in the cluster.
   * `wasBrief`: the command ended before a delivering wait would time out.
   */
  onWaitEmpty(
    kind: WaitKind,
    { hasWaited, wasBrief }: { readonly hasWaited: boolean; readonly wasBrief: boolean },
  ): 'wait' | 'fetch' {
    this.#areJobsFrequent = wasBrief;
    if (kind === 'delivering' && hasWaited && !wasBrief) return 'wait';
    if (hasWaited && this.#wakeup === 'none') this.#wakeup = 'alone';
    return 'fetch';
  }
}
