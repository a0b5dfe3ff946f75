/** Performs the browser's I/O: refreshes the displayed list or item, and runs the action that the user requested. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError, isUnavailable, isUnknownCommand } from '../../protocol/errors.js';
import type { Timer } from '../../protocol/platform/env.js';
import { cliHint } from '../commands/runtime/error-hints.js';
import type { ClusterRequest, ItemAction } from './browser/collection.js';
import { collectionAt, describeItem, describeItems } from './browser/collection-registry.js';
import { type ListWindow, readWindow } from './browser/window-reader.js';
import type { ScreenStore } from './command-runner.js';
import { READONLY_REFUSAL } from './state/browser-actions.js';
import { listHeight, windowQuery } from './state/browser-list.js';
import type { BrowserAction } from './state/browser-reducer.js';
import type { RequestedAction } from './state/browser-state.js';
import type { ScreenClock } from './state/store.js';

const REFRESH_INTERVAL_MS = 1000;
/** The pause after a refresh is at least this multiple of its duration, which limits the load of a long search. */
const REFRESH_PAUSE_FACTOR = 5;
/** Outlasts an election, so that a failover causes no error. */
const READ_TIMEOUT_MS = 3000;
/** The time after `y` in which a further letter cancels the action, as in the word `python`. */
const ACTION_DELAY_MS = 500;

const PAST_TENSE: Readonly<Record<ItemAction, string>> = {
  retry: 'retried',
  promote: 'promoted',
  remove: 'removed',
  pause: 'paused',
  resume: 'resumed',
};

export class BrowserLoader {
  readonly #connect: () => Promise<Cluster>;
  readonly #store: ScreenStore;
  readonly #clock: ScreenClock;
  readonly #unsubscribe: () => void;
  /** The generation of the browser state that is being refreshed; null while the browser is closed. */
  #generation: number | null = null;
  #controller = new AbortController();
  #timer: Timer | null = null;
  #actionTimer: Timer | null = null;
  #startedAction: RequestedAction | null = null;

  constructor(connect: () => Promise<Cluster>, store: ScreenStore, clock: ScreenClock) {
    this.#connect = connect;
    this.#store = store;
    this.#clock = clock;
    this.#unsubscribe = store.subscribe(() => this.#onStateChange());
  }

  close(): void {
    this.#unsubscribe();
    this.#actionTimer?.cancel();
    this.#stopRefreshing();
  }

  #onStateChange(): void {
    const { isOpen, generation, requested } = this.#store.get().browser;
    if (requested?.phase === 'confirmed' && requested !== this.#startedAction) {
      this.#startedAction = requested;
      this.#actionTimer = this.#clock.after(ACTION_DELAY_MS, () => {
        if (this.#store.get().browser.requested === requested) void this.#perform(requested);
      });
    }
    if (this.#generation === (isOpen ? generation : null)) return;
    this.#generation = isOpen ? generation : null;
    this.#stopRefreshing();
    this.#controller = new AbortController();
    if (isOpen) void this.#refresh(generation, this.#controller.signal);
  }

  #stopRefreshing(): void {
    this.#controller.abort();
    this.#timer?.cancel();
  }

  async #refresh(generation: number, signal: AbortSignal): Promise<void> {
    let pause_ms = REFRESH_INTERVAL_MS;
    let cluster: Cluster | undefined;
    const report = (action: BrowserAction, when: 'now' | 'soon' = 'now') => {
      if (!signal.aborted && this.#store.get().browser.generation === generation) this.#dispatch(action, when);
    };
    try {
      cluster = await this.#connect();
      const started = this.#clock.now();
      const request = { cluster, options: { signal, timeout_ms: READ_TIMEOUT_MS } };
      const { requested } = this.#store.get().browser;
      if (requested?.phase === 'asking') await this.#checkRemoval(request, requested);
      const loaded = await this.#load(request, (window) => report({ do: 'progress', window }, 'soon'));
      // Time spent waiting for an unavailable shard is not load, and must not delay noticing its recovery.
      if (loaded.do !== 'listed' || loaded.window.unavailable.length === 0)
        pause_ms = Math.max(pause_ms, REFRESH_PAUSE_FACTOR * (this.#clock.now() - started));
      report(loaded);
    } catch (error) {
      report({ do: 'failed', text: describeError(refineError(error, cluster)) });
    }
    if (!signal.aborted) this.#timer = this.#clock.after(pause_ms, () => void this.#refresh(generation, signal));
  }

  async #load(request: ClusterRequest, onProgress: (window: ListWindow) => void): Promise<BrowserAction> {
    const { browser, size } = this.#store.get();
    const collection = collectionAt(browser.list.address);
    if (browser.opened !== null) {
      const { id, details, isGone } = browser.opened;
      const described = await collection.describe?.(request, id, isGone ? null : details);
      return { do: 'described', details: described ?? null };
    }
    const [window, counts = [], summary = {}] = await Promise.all([
      readWindow(collection, request, windowQuery(browser.list, listHeight(size.rows)), onProgress),
      collection.countTabs?.(request),
      collection.summarize?.(request),
    ]);
    return { do: 'listed', window, counts, summary };
  }

  /** Compares the targets with what the confirmation displays. Returns true if the request is unchanged. */
  async #checkRemoval(request: ClusterRequest, { address, action, targets }: RequestedAction): Promise<boolean> {
    const isCurrent = () => this.#store.get().browser.requested?.targets === targets;
    const { checkRemoval } = collectionAt(address);
    if (action !== 'remove' || checkRemoval === undefined) return true;
    const { phase } = this.#store.get().browser.requested ?? {};
    const removals = [];
    for (const target of targets) removals.push(await checkRemoval(request, target));
    // The late result of a refresh must not report the removal's own effect as a change.
    const isSamePhase = this.#store.get().browser.requested?.phase === phase;
    if (isCurrent() && isSamePhase) this.#dispatch({ do: 'checked', removals }, 'now');
    return isCurrent();
  }

  /** The outcome also goes to the command output, which keeps it after the browser has closed, and in recordings. */
  async #perform(requested: RequestedAction): Promise<void> {
    const { address, targets, action } = requested;
    this.#dispatch({ do: 'started' }, 'now');
    const verb = PAST_TENSE[action];
    const doneIds: string[] = [];
    let [failure, newState] = ['', ''];
    for (const [index, { id }] of targets.entries()) {
      let isSent = false;
      try {
        if (this.#store.get().readonly) throw new ConcordError('NOT_ALLOWED', READONLY_REFUSAL);
        const request = { cluster: await this.#connect(), options: {} };
        if (index === 0 && !(await this.#checkRemoval(request, requested))) return;
        isSent = true;
        const state = await collectionAt(address).perform?.(request, id, action);
        if (state !== undefined && targets.length === 1) newState = `: it is ${state}`;
        else if (state === 'dead') newState = `, but job ${id} is dead again`;
        doneIds.push(id);
      } catch (error) {
        const rejection = isSent && error instanceof ConcordError ? error : undefined;
        const outcome = rejection?.definite === false ? 'may or may not have been' : 'was not';
        failure = `${describeItem(address, id)} ${outcome} ${verb}. ${describeError(error)}`;
        // Any other error would repeat for each of the remaining targets.
        if (rejection?.code !== 'NOT_FOUND' && rejection?.code !== 'WRONG_STATE') break;
      }
    }
    const items = describeItems(address, targets);
    if (failure !== '' && targets.length > 1) failure = `${verb} ${doneIds.length} of ${items}: ${failure}`;
    const text = failure || `${verb} ${items}${newState}`;
    this.#store.dispatch({ kind: 'output', change: { do: 'note', text, tone: failure === '' ? 'good' : 'warn' } });
    this.#dispatch({ do: 'performed', doneIds, text }, 'now');
  }

  #dispatch(action: BrowserAction, when: 'now' | 'soon'): void {
    this.#store.dispatch({ kind: 'browser', action }, when);
  }
}

/** Replaces a timeout by its cause if a Raft group has no leader, because a longer timeout would not help. */
function refineError(error: unknown, cluster: Cluster | undefined): unknown {
  const isLeaderless = isUnavailable(error) && cluster?.groups.some((group) => cluster.leaderOf(group) === '');
  return isLeaderless ? new ConcordError('NO_LEADER') : error;
}

/** The browser retries a failed read by itself, and its user cannot pass the flags that the hints of timeouts name. */
function describeError(error: unknown): string {
  if (!(error instanceof ConcordError)) return `INTERNAL: ${String(error)}`;
  if (isUnknownCommand(error))
    return 'UNKNOWN_COMMAND: a node runs a release that lacks this feature. Upgrade all nodes.';
  const hint = isUnavailable(error) ? 'Run `health` to check the cluster.' : cliHint(error);
  const { code, message } = error as ConcordError;
  return `${code}: ${message.replace(/\.$/, '')}. ${code === 'NOT_FOUND' ? '' : hint}`.trimEnd();
}
