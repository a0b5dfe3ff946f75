/** Returns the window room of requests that wait for a node and not for the link, so that they block no others. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { addCount } from '../../util/maps.js';
import type { Link } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import type { Attempt } from '../session/lanes/flow-window.js';
import type { TransferWindow } from './transfer-window.js';

const CHECK_INTERVAL_MS = 100;
/** A younger request can be overtaken by chance, because a node works on several at once. */
const STALLED_MS_MIN = 200;

interface SentRequest {
  readonly link: Link;
  readonly sent_ms: number;
  /** True if the node has answered a later request on the same connection. */
  isOvertaken: boolean;
}

export interface StallHost {
  readonly timers: TimerHeap;
  readonly links: LinkPool;
  /** True if the node has not begun to send the data of the request, although it should have. */
  isOverdue(link: Link, sent_ms: number): boolean;
}

export class StalledRequests {
  readonly #window: TransferWindow;
  readonly #host: StallHost;
  /** The requests that have room, in the order of sending. */
  readonly #requests = new Map<Attempt, SentRequest>();
  /** The number of requests that wait for room, by their node, or by '' if any node can serve them. */
  readonly #waitersByNode = new Map<string, number>();
  readonly #timer = new CallbackTimer(() => this.#check(), false);

  constructor(window: TransferWindow, host: StallHost) {
    this.#window = window;
    this.#host = host;
  }

  /** Looks for stalled requests until `turn` settles. */
  async watchDuring(node: string, turn: Promise<Attempt>): Promise<Attempt> {
    addCount(this.#waitersByNode, node, 1);
    if (this.#timer.slot === UNSET_SLOT) this.#host.timers.set(this.#timer, CHECK_INTERVAL_MS);
    try {
      return await turn;
    } finally {
      addCount(this.#waitersByNode, node, -1);
    }
  }

  onSent(attempt: Attempt, link: Link): void {
    this.#requests.delete(attempt);
    this.#requests.set(attempt, { link, sent_ms: this.#host.timers.now(), isOvertaken: false });
  }

  onEnd(attempt: Attempt, hasSucceeded: boolean): void {
    const ended = this.#requests.get(attempt);
    if (ended !== undefined && hasSucceeded)
      for (const earlier of this.#requests.values()) {
        if (earlier === ended) break;
        earlier.isOvertaken ||= earlier.link === ended.link;
      }
    this.#requests.delete(attempt);
  }

  #check(): void {
    const { timers, links } = this.#host;
    const wantedNodes = [...this.#waitersByNode].filter(([_node, count]) => count > 0).map(([node]) => node);
    if (wantedNodes.length === 0) return;
    timers.set(this.#timer, CHECK_INTERVAL_MS);
    for (const [attempt, { link, sent_ms, isOvertaken }] of this.#requests) {
      if (timers.now() - sent_ms < STALLED_MS_MIN) break;
      // More requests for the same node would not help, and would flood a link that has only paused.
      const hasAlternative = wantedNodes.some((node) => node !== link.node) && links.preferred.some((l) => l !== link);
      if (!isOvertaken && !(hasAlternative && (links.hasFallenSilent(link) || this.#host.isOverdue(link, sent_ms))))
        continue;
      this.#requests.delete(attempt);
      this.#window.release(attempt);
    }
  }
}
