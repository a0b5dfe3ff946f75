/**
 * The judge of work queues. From what producers and workers requested and were told, it finds out whether a message was lost, came from nowhere, or came to a
 * worker while another one had it. It knows nothing about nodes: the only valid reasons are what workers did, time, and ends of sessions.
 */

/** How a request ended. Unknown: it may have been done, or may still be. */
export type Ending = 'ok' | 'refused' | 'unknown';

/** A request, with the times at which it was made and answered, ms. No two times are the same. Infinity: there was no answer. */
interface Asked {
  readonly asked: number;
  told: number;
  ending: Ending;
}

/** A message that a producer wanted to produce. */
export interface Product extends Asked {
  readonly queue: string;
  /** Every body is unique. */
  readonly body: string;
  readonly priority: number;
  readonly delay_ms: number;
  /** 0: the message never expires. */
  readonly expire_ms: number;
  /** '' when it has none. */
  readonly dedup: string;
  /** Undefined when no answer told it, for example when an acknowledgement has produced the message. */
  id?: number;
  duplicate?: boolean;
}

/** A message, as a worker got it. */
export interface Delivery {
  readonly queue: string;
  readonly id: number;
  readonly body: string;
  readonly delivery: number;
  readonly failures: number;
  readonly worker: string;
  readonly session: number;
  /** The message was given out between these two times. */
  readonly asked: number;
  readonly told: number;
  /** How long it belongs to the worker. */
  readonly visibility_ms: number;
}

/** What a worker did with a message. */
export interface Word extends Asked {
  readonly what: 'ack' | 'nack' | 'release' | 'extend' | 'reject';
  readonly of: Delivery;
  /** For `extend`, how much longer the message belongs to the worker; for `nack` and `release`, the delay until it is ready again, null when none was given. */
  readonly ms: number | null;
  /** The code of a refusal. */
  code?: string;
  /** For `ack`: true when the message was back in its queue, or gone. */
  late?: boolean;
  /** Bodies of the messages that an `ack` produces. */
  readonly effects: readonly string[];
}

/** Everything that is known of a run. */
export interface Facts {
  readonly products: readonly Product[];
  readonly deliveries: readonly Delivery[];
  readonly words: readonly Word[];
  /** When dead messages were to be tried again. */
  readonly redrives: readonly { readonly queue: string; readonly asked: number }[];
  /** True when the session of a worker may have ended by that time, by itself or with its process. */
  readonly hasEnded: (session: number, by: number) => boolean;
  /** Limits of messages that may be taken at once, with the time from which each holds. */
  readonly limits: readonly { readonly queue: string; readonly most: number; readonly since: number }[];
  /** Since when the shard of a queue has dates. With them came the rule that only a message which is to blame fails. Infinity: it has none. */
  readonly datedSince: (queue: string) => number;
  /** When all queues were empty, at the end. */
  readonly emptied: number;
  /** The date at a moment, which goes on while all nodes are stopped. Default: they never were. */
  readonly dateAt?: (time: number) => number;
}

/** Why a message was given out again. */
export type Cause = 'timeout' | 'nack' | 'release' | 'redriven' | 'session';

/** The result. */
export interface Verdict {
  /** Empty when all is well. */
  readonly broken: readonly string[];
  readonly lost: number;
  readonly unexpected: number;
  /** Messages that came to more than one worker, by the reason. */
  readonly again: Readonly<Record<Cause, number>>;
}

/** Unconfirmed deliveries do not count as failures, except when there are this many. */
const UNCONFIRMED_MAX = 20;

/** Clocks may be wrong by 5 %, and cluster time is never ahead of them. */
const SHORTEST = 0.94;
/** Dates are right to a second: what is due at a date may happen this much too early, ms. */
const EARLY_MS_MAX = 1000;

export function judgeWork(facts: Facts): Verdict {
  return new Judge(facts).verdict();
}

class Judge {
  readonly #facts: Facts;
  readonly #broken: string[] = [];
  readonly #productsByBody: ReadonlyMap<string, Product>;
  /** The deliveries of each message, by their numbers. */
  readonly #deliveries: ReadonlyMap<string, Delivery[]>;
  readonly #words: ReadonlyMap<string, Word[]>;
  readonly #again: Record<Cause, number> = { timeout: 0, nack: 0, release: 0, redriven: 0, session: 0 };
  #lost = 0;
  #unexpected = 0;

  constructor(facts: Facts) {
    this.#facts = facts;
    this.#productsByBody = new Map(facts.products.map((product) => [product.body, product]));
    this.#deliveries = grouped(facts.deliveries, nameOf);
    for (const all of this.#deliveries.values()) all.sort((a, b) => a.delivery - b.delivery || a.told - b.told);
    this.#words = grouped(facts.words, ({ of }) => nameOf(of));
  }

  verdict(): Verdict {
    for (const [name, deliveries] of this.#deliveries) this.#life(name, deliveries);
    this.#expected();
    this.#nothingLost();
    this.#once();
    this.#inOrder();
    this.#atOnce();
    this.#blamed();
    return { broken: this.#broken, lost: this.#lost, unexpected: this.#unexpected, again: this.#again };
  }

  /** Checks that workers got only messages that were produced, unchanged, and not before they were due. */
  #expected(): void {
    const ids = new Map<string, string>();
    for (const one of this.#facts.deliveries) {
      const product = this.#productsByBody.get(one.body);
      if (product === undefined || product.ending === 'refused' || product.queue !== one.queue) {
        this.#unexpected++;
        this.#breaks(
          `${nameOf(one)} (${one.body}) was delivered to ${one.worker}, but was never produced to that queue`,
        );
        continue;
      }
      const before = ids.get(one.body);
      const name = nameOf(one);
      ids.set(one.body, name);
      if ((before ?? name) !== name) this.#breaks(`${one.body} was produced twice: as ${before} and as ${name}`);
      if (product.duplicate === true)
        this.#breaks(`${name} was delivered although it was reported to its producer as a duplicate`);
      else if (product.id !== undefined && product.id !== one.id)
        this.#breaks(`${name} has body ${one.body}, whose producer received the ID ${product.id}`);
      if (!this.#isDue(product.asked, product.delay_ms, one.told))
        this.#breaks(
          `${name} was produced with a delay, but was delivered after only ${Math.round(one.told - product.asked)} ms`,
        );
    }
  }

  /** Checks that a message belongs to one worker at a time, and to none after it was acknowledged. */
  #life(name: string, deliveries: readonly Delivery[]): void {
    const words = this.#words.get(name) ?? [];
    for (const [i, one] of deliveries.entries()) {
      const before = deliveries[i - 1];
      if (before === undefined) continue;
      if (before.delivery === one.delivery)
        this.#breaks(`delivery ${one.delivery} of ${name} went to both ${before.worker} and ${one.worker}`);
      const cause = this.#whyBack(before, one.told);
      if (cause === undefined) this.#breaks(`${name} was delivered to ${one.worker} while ${before.worker} had it`);
      else this.#again[cause]++;
    }
    const done = words.filter((word) => word.what === 'ack' && this.#doneBy(word) < Number.POSITIVE_INFINITY);
    const over = Math.min(...done.map((word) => this.#doneBy(word)));
    for (const one of deliveries)
      if (one.asked > over) this.#breaks(`${name} was delivered to ${one.worker} after it had been acknowledged`);
    if (done.filter(({ ending, late }) => ending === 'ok' && late === false).length > 1)
      this.#breaks(`${name} was acknowledged twice, and neither ack was reported as late`);
    if (done.filter(({ ending, effects }) => ending === 'ok' && effects.length > 0).length > 1)
      this.#breaks(`${name} was acknowledged twice, and produced follow-up messages both times`);
    for (const word of done) this.#hadIt(name, word, deliveries);
    for (const { code, of, told, what } of words)
      if (code === 'STALE_RECEIPT' && this.#whyBack(of, told) === undefined)
        this.#breaks(`${of.worker} could not ${what} ${name}, which it had`);
  }

  /**
   * An acknowledgement counts when the worker still has the message, or when nobody has. Once the message is gone, every worker that had it may acknowledge it.
   */
  #hadIt(name: string, word: Word, deliveries: readonly Delivery[]): void {
    if (word.ending !== 'ok' || (this.#productsByBody.get(word.of.body)?.expire_ms ?? 0) > 0) return;
    const next = deliveries.find(({ delivery, told }) => delivery > word.of.delivery && told < word.asked);
    const isGone = this.#words
      .get(name)
      ?.some((one) => one !== word && one.what === 'ack' && one.ending !== 'refused' && one.asked < word.told);
    if (next !== undefined && isGone !== true)
      this.#breaks(`${name} was acknowledged by ${word.of.worker} while ${next.worker} had it`);
  }

  /** The latest time at which an acknowledgement took effect; Infinity when nobody can know. Messages that it produces show it too. */
  #doneBy({ ending, told, effects }: Word): number {
    if (ending === 'ok') return told;
    if (ending === 'refused' || effects.length === 0) return Number.POSITIVE_INFINITY;
    const seen = this.#facts.deliveries.filter(({ body }) => effects.includes(body)).map((one) => one.told);
    return Math.min(Number.POSITIVE_INFINITY, ...seen);
  }

  /**
   * Checks that no message has failed which nobody had received, or whose worker died while it had other messages too: only a message that kills its workers
   * may fail in this way.
   */
  #blamed(): void {
    const hands = grouped(this.#facts.deliveries, ({ queue, session }) => `${session} ${shardOf(queue)}`);
    for (const [name, deliveries] of this.#deliveries) {
      let before: Delivery | undefined;
      for (const one of deliveries) {
        const produced = this.#productsByBody.get(one.body)?.asked ?? 0;
        const isOld = produced < this.#facts.datedSince(one.queue);
        const failures = one.failures - (before?.failures ?? 0);
        // A redriven message begins anew. After very many unconfirmed deliveries, a message counts as received.
        if (!isOld && failures > 0 && one.delivery < UNCONFIRMED_MAX) {
          if (before === undefined || failures > this.#failuresMax(before))
            this.#breaks(`${name} has a failure although no worker received it`);
          else if (!this.#mayHaveFailed(before, one.told, hands))
            this.#breaks(`${name} was blamed for the death of ${before.worker}, which had other messages in flight`);
        }
        before = one;
      }
    }
  }

  /** How often a message can fail with one worker: when its time is over, and again after each extension. */
  #failuresMax(one: Delivery): number {
    return 1 + this.#wordsOf(one).filter(({ what, ending }) => what === 'extend' && ending !== 'refused').length;
  }

  /** True when something may have counted as a failure of the message by that time. */
  #mayHaveFailed(one: Delivery, time: number, hands: ReadonlyMap<string, readonly Delivery[]>): boolean {
    const words = this.#wordsOf(one);
    if (words.some(({ what, ending, asked }) => what === 'nack' && ending !== 'refused' && asked < time)) return true;
    if (this.#isTimeUp(one, words, time)) return true;
    const hand = hands.get(`${one.session} ${shardOf(one.queue)}`) ?? [];
    return !hand.some((other) => {
      if (other === one) return false;
      const said = this.#wordsOf(other);
      return said.every(({ what, asked }) => what === 'extend' || asked > time) && !this.#isTimeUp(other, said, time);
    });
  }

  #wordsOf(one: Delivery): Word[] {
    return (this.#words.get(nameOf(one)) ?? []).filter(({ of }) => of === one);
  }

  /** The reason why a message may have been back in its queue by that time; undefined when there is none. */
  #whyBack(one: Delivery, time: number): Cause | undefined {
    const words = (this.#words.get(nameOf(one)) ?? []).filter(({ of }) => of === one);
    const back = words.find(
      ({ what, ms, asked, ending }) =>
        (what === 'nack' || what === 'release') && ending !== 'refused' && this.#isDue(asked, ms ?? 0, time),
    );
    if (back !== undefined) return back.what === 'nack' ? 'nack' : 'release';
    if (this.#isTimeUp(one, words, time)) return 'timeout';
    if (this.#facts.hasEnded(one.session, time)) return 'session';
    // The last failure that a message may have makes it dead, like a rejection.
    const isRedriven = words.some(
      ({ what, ending, asked }) =>
        (what === 'reject' || what === 'nack') &&
        ending !== 'refused' &&
        this.#facts.redrives.some((redrive) => redrive.queue === one.queue && redrive.asked < time && asked < time),
    );
    return isRedriven ? 'redriven' : undefined;
  }

  /** True when the time of the worker may have been over, before it certainly got more. */
  #isTimeUp({ asked, visibility_ms }: Delivery, words: readonly Word[], time: number): boolean {
    const extensions = words.filter(({ what, ending }) => what === 'extend' && ending !== 'refused');
    const spans = [
      { asked, ms: visibility_ms },
      ...extensions.map((word) => ({ asked: word.asked, ms: word.ms ?? 0 })),
    ];
    return spans.some((span) => {
      const end = span.asked + span.ms * SHORTEST;
      const isExtended = extensions.some(
        (word) => word.ending === 'ok' && word.asked > span.asked && word.told < end && word.told < time,
      );
      return end < time && !isExtended;
    });
  }

  /** Checks that every message which was acknowledged to its producer was handled by a worker, or has expired as intended. */
  #nothingLost(): void {
    const done = new Set<string>();
    for (const { what, ending, of } of this.#facts.words)
      if (what === 'ack' && ending !== 'refused') done.add(nameOf(of)).add(of.body);
    for (const { queue, body, id, ending, duplicate, asked, expire_ms } of this.#facts.products) {
      if (ending !== 'ok' || done.has(duplicate === true ? `${queue} ${id}` : body)) continue;
      if (expire_ms > 0 && this.#isDue(asked, expire_ms, this.#facts.emptied)) continue;
      this.#lost++;
      this.#breaks(`${body} was acknowledged to its producer as message ${id ?? '?'} of ${queue}, and is lost`);
    }
  }

  /** Checks that messages with the same dedup id are one message. */
  #once(): void {
    const named = this.#facts.products.filter(({ dedup, ending }) => dedup !== '' && ending === 'ok');
    for (const [name, products] of grouped(named, ({ queue, dedup }) => `${queue} ${dedup}`)) {
      const ids = new Set(products.map(({ id }) => id));
      const first = products.filter(({ duplicate }) => duplicate === false);
      if (ids.size > 1 || first.length > 1)
        this.#breaks(`${name} was not deduplicated: it has the IDs ${[...ids].join()}`);
    }
  }

  /** Checks that messages are given out in order: the highest priority first, and within it the oldest. */
  #inOrder(): void {
    for (const deliveries of grouped(this.#facts.deliveries, ({ queue }) => queue).values()) {
      const others = [...deliveries].sort((a, b) => a.told - b.told);
      /** For each priority, among the messages that workers had received by then: the one with the highest id, and the one that was requested last. */
      const came = new Map<number, { highest: Delivery; latest: Delivery }>();
      let next = 0;
      for (const one of deliveries.filter(({ delivery }) => delivery === 1).sort((a, b) => a.asked - b.asked)) {
        for (let other = others[next]; other !== undefined && other.told < one.asked; other = others[++next]) {
          const priority = this.#productsByBody.get(other.body)?.priority ?? 0;
          const { highest = other, latest = other } = came.get(priority) ?? {};
          came.set(priority, {
            highest: other.id > highest.id ? other : highest,
            latest: other.asked > latest.asked ? other : latest,
          });
        }
        const product = this.#productsByBody.get(one.body);
        if (product === undefined || product.delay_ms > 0) continue;
        for (const [priority, { highest, latest }] of came) {
          const isBehind =
            priority === product.priority
              ? highest.id > one.id
              : priority < product.priority && product.ending === 'ok' && latest.asked > product.told;
          if (isBehind)
            this.#breaks(
              `${nameOf(priority === product.priority ? highest : latest)} was delivered although ${nameOf(one)} was ahead of it`,
            );
        }
      }
    }
  }

  /** Checks that workers certainly never had more messages at once than the queue allows. */
  #atOnce(): void {
    for (const { queue, most, since } of this.#facts.limits) {
      const changes: [number, 1 | -1][] = [];
      for (const one of this.#facts.deliveries) {
        if (one.queue !== queue || one.asked < since || this.#facts.hasEnded(one.session, this.#facts.emptied))
          continue;
        const words = (this.#words.get(nameOf(one)) ?? []).filter(({ of }) => of === one);
        // An extension may also shorten the time.
        const ends = words.map(({ what, asked, ms }) => asked + (what === 'extend' ? (ms ?? 0) * SHORTEST : 0));
        const end = Math.min(one.asked + one.visibility_ms * SHORTEST, ...ends);
        if (end > one.told) changes.push([one.told, 1], [end, -1]);
      }
      let taken = 0;
      for (const [time, by] of changes.sort((a, b) => a[0] - b[0] || a[1] - b[1])) {
        taken += by;
        if (taken > most) {
          this.#breaks(
            `${taken} messages of ${queue} were in flight at ${Math.round(time)} ms, above the concurrency limit of ${most}`,
          );
          break;
        }
      }
    }
  }

  /** True when something that was due `ms` after `since` may have happened by `by`, according to dates. */
  #isDue(since: number, ms: number, by: number): boolean {
    const { dateAt = (time: number) => time } = this.#facts;
    return since < by && dateAt(since) + ms * SHORTEST - EARLY_MS_MAX < dateAt(by);
  }

  #breaks(what: string): void {
    this.#broken.push(what);
  }
}

/** Queues with the same part in braces are in the same shard. */
function shardOf(queue: string): string {
  return /{.*}/.exec(queue)?.[0] ?? queue;
}

function nameOf({ queue, id }: { readonly queue: string; readonly id: number }): string {
  return `${queue} ${id}`;
}

function grouped<T>(all: readonly T[], by: (one: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const one of all) {
    const group = groups.get(by(one));
    if (group === undefined) groups.set(by(one), [one]);
    else group.push(one);
  }
  return groups;
}
