/** Performs the browser's I/O: refreshes the displayed list or item, and runs the action that the user requested. */
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError, isUnavailable } from '../../../protocol/errors.js';
import type { Timer } from '../../../protocol/platform/env.js';
import { cliHint } from '../../commands/runtime/execute.js';
import type { ScreenStore } from '../command-runner.js';
import { listHeight, windowQuery } from '../state/browser-list.js';
import { type BrowserAction, READONLY_REFUSAL } from '../state/browser-reducer.js';
import type { ListWindow, RequestedAction } from '../state/browser-state.js';
import type { ScreenClock } from '../state/store.js';
import type { ClusterRequest, ItemAction } from './collection.js';
import { collectionAt, describeItem } from './collection-registry.js';
import { readWindow } from './window-reader.js';

const REFRESH_INTERVAL_MS = 1000;
/** The pause after a refresh is at least this multiple of its duration, which limits the load of a long search. */
const REFRESH_PAUSE_FACTOR = 5;
/** Outlasts an election, so that a failover causes no error. */
const READ_TIMEOUT_MS = 3000;

const PAST_TENSE: Readonly<Record<ItemAction, string>> = { retry: 'retried', promote: 'promoted', remove: 'removed' };

export class BrowserLoader {
  readonly #connect: () => Promise<Cluster>;
  readonly #store: ScreenStore;
  readonly #clock: ScreenClock;
  readonly #unsubscribe: () => void;
  /** The generation of the browser state that is being refreshed; null while the browser is closed. */
  #generation: number | null = null;
  #controller = new AbortController();
  #timer: Timer | null = null;
  #startedAction: RequestedAction | null = null;

  constructor(connect: () => Promise<Cluster>, store: ScreenStore, clock: ScreenClock) {
    this.#connect = connect;
    this.#store = store;
    this.#clock = clock;
    this.#unsubscribe = store.subscribe(() => this.#onStateChange());
  }

  close(): void {
    this.#unsubscribe();
    this.#stopRefreshing();
  }

  #onStateChange(): void {
    const { isOpen, generation, requested } = this.#store.get().browser;
    if (requested?.isConfirmed && requested !== this.#startedAction) {
      this.#startedAction = requested;
      void this.#perform(requested);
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
      if (requested?.isConfirmed === false) await this.#checkRemoval(request, requested);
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
    const [window, counts = [], status = ''] = await Promise.all([
      readWindow(collection, request, windowQuery(browser.list, listHeight(size.rows)), onProgress),
      collection.countTabs?.(request),
      collection.readStatus?.(request),
    ]);
    return { do: 'listed', window, counts, status };
  }

  /** Compares the item with what the confirmation displays. Returns true if the request still stands unchanged. */
  async #checkRemoval(request: ClusterRequest, requested: RequestedAction): Promise<boolean> {
    const isCurrent = () => this.#store.get().browser.requested === requested;
    const removal = await collectionAt(requested.address).checkRemoval?.(request, requested);
    if (removal !== undefined && isCurrent()) this.#dispatch({ do: 'checked', removal }, 'now');
    return isCurrent();
  }

  /** The outcome also goes to the command output, which keeps it after the browser has closed, and in recordings. */
  async #perform(requested: RequestedAction): Promise<void> {
    const { address, id, action } = requested;
    let isSent = false;
    const item = describeItem(address, id);
    let outcome = { isDone: true, text: `${PAST_TENSE[action]} ${item}` };
    try {
      if (this.#store.get().readonly) throw new ConcordError('NOT_ALLOWED', READONLY_REFUSAL);
      const request = { cluster: await this.#connect(), options: {} };
      if (action === 'remove' && !(await this.#checkRemoval(request, requested))) return;
      isSent = true;
      const state = await collectionAt(address).perform?.(request, id, action);
      if (state !== undefined) outcome.text += `: it is ${state}`;
    } catch (error) {
      const isUnknown = isSent && error instanceof ConcordError && !error.definite;
      const summary = `${item} ${isUnknown ? 'may or may not have been' : 'was not'} ${PAST_TENSE[action]}`;
      outcome = { isDone: false, text: `${summary}. ${describeError(error)}` };
    }
    const tone = outcome.isDone ? 'good' : 'warn';
    this.#store.dispatch({ kind: 'output', change: { do: 'note', text: outcome.text, tone } });
    this.#dispatch({ do: 'performed', ...outcome }, 'now');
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
  const hint = isUnavailable(error) ? 'Run `health` to check the cluster.' : cliHint(error);
  const { code, message } = error as ConcordError;
  return `${code}: ${message.replace(/\.$/, '')}. ${code === 'NOT_FOUND' ? '' : hint}`.trimEnd();
}
