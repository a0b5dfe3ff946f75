/** Subscribes a cache to one shard's recalls. After one request, the leader pushes recalls on the same connection. */

import { decodeRecallNotice, LINE_OPERATIONS, type RecallNotice } from '../../coherence/wire.js';
import { encode } from '../../encoding/codec.js';
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { Link } from '../links/link.js';
import { type Queries, Query } from '../session/calls/query.js';
import { decodeReply } from '../session/calls/retry-policy.js';
import type { Wait } from '../session/lanes/wait-verifier.js';

const SUBSCRIBE_TIMEOUT_MS = 2000;

export class RecallWatch {
  readonly #group: string;
  readonly #queries: Queries;
  readonly #onRecalls: (recalls: RecallNotice) => void;
  readonly #retryTimer = new CallbackTimer(() => this.ensureSubscribed());
  #session = 0;
  /** The link to the leader that pushes recalls, and its epoch. Undefined while no subscription is confirmed. */
  #link: Link | undefined;
  #leaderEpoch = 0;
  #isSubscribing = false;

  constructor(group: string, queries: Queries, onRecalls: (recalls: RecallNotice) => void) {
    this.#group = group;
    this.#queries = queries;
    this.#onRecalls = onRecalls;
  }

  start(session: number): void {
    this.#session = session;
    this.#link = undefined;
    this.ensureSubscribed();
  }

  /** Invalidates the subscription if it used `link`, because the latest recalls may have been lost. */
  onLinkDown(link: Link): void {
    if (link === this.#link) this.#link = undefined;
  }

  ensureSubscribed(): void {
    const { links, timers } = this.#queries;
    if (this.#isSubscribing || this.#session === 0) return;
    if (this.#link !== undefined && this.#isStillLeader(this.#link, this.#leaderEpoch)) return;
    timers.clear(this.#retryTimer);
    this.#isSubscribing = true;
    this.#link = undefined;
    const session = this.#session;
    const epoch = links.leaderEpoch(this.#group);
    const onFailure = () => {
      this.#isSubscribing = false;
      timers.set(this.#retryTimer, SUBSCRIBE_TIMEOUT_MS / 10);
    };
    new Query(
      this.#queries,
      {
        node: '',
        group: this.#group,
        needsLeader: true,
        followsRedirects: true,
        hasEffect: false,
        buildMessage: (correlation, deadline_ms) => ({
          kind: 'read',
          correlation,
          deadline_ms,
          group: this.#group,
          name: '',
          fence: '',
          operation: LINE_OPERATIONS.watch,
          body: encode([session]),
        }),
        onResponse: (response, link) => {
          const value = response.kind === 'reply' ? decodeReply(response, link.node) : undefined;
          if (value === undefined || value instanceof ConcordError) return onFailure();
          this.#isSubscribing = false;
          this.#link = link;
          this.#leaderEpoch = epoch;
          if (session === this.#session) this.#onRecalls(decodeRecallNotice(value));
          // A new session began while the request was in flight, so subscribe again.
          else this.#link = undefined;
          this.ensureSubscribed();
        },
        onFailure,
      },
      SUBSCRIBE_TIMEOUT_MS,
    );
  }

  *listWaits(): Iterable<Wait> {
    const [link, session, epoch] = [this.#link, this.#session, this.#leaderEpoch];
    if (link === undefined || session === 0) return;
    const isUnchanged = () => this.#link === link && this.#session === session && this.#isStillLeader(link, epoch);
    yield { link, group: this.#group, session, type: 'recalls', id: 0, isUnchanged };
  }

  #isStillLeader(link: Link, epoch: number): boolean {
    const { links } = this.#queries;
    return links.leaderLink(this.#group) === link && links.leaderEpoch(this.#group) === epoch;
  }

  stop(): void {
    this.#session = 0;
    this.#queries.timers.clear(this.#retryTimer);
  }
}
