/** Questions. Each is put to one node at a time, and to another when that one cannot answer. So it may be done twice, and has to be harmless then. */
import { CallbackTimer, type HeapTimer, TimerHeap, UNSET_SLOT } from '../../alarms.js';
import type { Env, Random } from '../../env.js';
import { ConcordError } from '../../errors.js';
import type { Message, MessageOf } from '../../messages.js';
import type { TraceHop } from '../../told.js';
import { Backoff } from '../links/backoff.js';
import type { Link, LinkRequest, NodeResponse } from '../links/link.js';
import { LinkPool } from '../links/links.js';
import { subjectOf } from './call.js';
import { about, givenUp, toldOf } from './ending.js';
import type { Hops } from './hops.js';
import { failureError, treatmentOf } from './treatment.js';

/** Pauses after every node that could be asked has been asked, ms. */
const PAUSE_FIRST_MS = 25;
const PAUSE_LAST_MS = 1000;
/**
 * How long a question that is to be done once is sent again, ms, sleep of the machine included. The process that was asked may forget it a quarter of a
 * minute later (node/cache/writers.ts).
 */
const AGAIN_MS_MAX = 45_000;
/** Longest deadline that messages can carry, ms. */
const DEADLINE_MS_MAX = 2 ** 32 - 1;

/** What is asked, which nodes may answer, and who hears the answer. */
export interface Question {
  /** The node that has to answer, or '' for any. */
  readonly node: string;
  /** The group that the question is put to, or ''. */
  readonly group: string;
  /** Only the leader of that group can answer. */
  readonly leader: boolean;
  /** Ask again elsewhere or later when a node refuses. false: the refusal is the answer. */
  readonly follow: boolean;
  /** The question changes something. If its answer is lost, nobody knows whether it did. */
  readonly effect: boolean;
  /** To be done once: when an attempt is not answered, only the process that was asked is asked again, for it knows whether it has done it. */
  readonly once?: boolean;
  message(correlation: number, deadline_ms: number): Message;
  /** Notes which nodes were asked. */
  readonly hops?: Hops | undefined;
  /** `sent_ms`: when the attempt that was answered was sent. */
  answered(answer: MessageOf<'reply'> | MessageOf<'answer'>, link: Link, sent_ms: number): void;
  failed(error: ConcordError): void;
}

/** The questions of a client, and the links on which they are asked. */
export class Questions {
  readonly alarms: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly underWay = new Set<Ask>();

  /** `patience`: as for `Link`. */
  constructor(env: Env, settings: { readonly cluster: string; readonly clientId: string; readonly patience?: number }) {
    this.alarms = new TimerHeap(env.scheduler);
    this.random = env.random;
    this.links = new LinkPool(env, this.alarms, settings);
    this.links.watch(this);
  }

  onLinksChanged(): void {
    for (const ask of [...this.underWay]) ask.wake();
  }

  /** A node that nobody can reach any more may be the only one that could have answered. */
  onLinkDown(_link: Link, wasUp: boolean): void {
    if (!wasUp) this.onLinksChanged();
  }

  /** The client closes: every question ends. */
  abandon(): void {
    for (const ask of [...this.underWay]) ask.abandon('CLOSED');
  }

  /** Closes the links, and lets no alarm ring any more. */
  stop(): void {
    this.links.stop();
    this.alarms.stop();
  }
}

/** A question under way. */
export class Ask implements HeapTimer, LinkRequest {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace = false;
  readonly #questions: Questions;
  readonly #question: Question;
  readonly #backoff: Backoff;
  readonly #pause = new CallbackTimer(() => {
    this.#askRound = true;
    this.#go();
    this.#askRound = false;
  });
  /** A link has room again. Meanwhile this question may have been asked elsewhere, or have ended. */
  readonly #room = () => {
    if (this.#correlation === 0 && this.#questions.underWay.has(this)) this.#go();
  };
  readonly #started_ms: number;
  /** Nodes that have been asked since the last pause. */
  readonly #tried = new Set<Link>();
  /** A pause has just ended: while no leader is known, any node may be asked. */
  #askRound = false;
  /** The node that a refusal named. */
  #hint = '';
  #link: Link | undefined;
  /** Names the process that was asked last. */
  #life = '';
  #correlation = 0;
  /** What the link had handed on when this was sent. */
  #handed = 0;
  /** The last attempt, where it is noted. */
  #hop: TraceHop | undefined;
  #sent_ms = 0;
  /** When the first attempt without an answer was sent. */
  #doubtSince_ms = 0;
  #refusal: ConcordError | undefined;
  /** Some attempt was lost without an answer. */
  #doubt = false;

  /** Asks the first node at once. */
  constructor(questions: Questions, question: Question, timeout_ms: number) {
    this.#questions = questions;
    this.#question = question;
    this.#backoff = new Backoff(questions.random, PAUSE_FIRST_MS, PAUSE_LAST_MS);
    this.#started_ms = questions.alarms.now();
    questions.underWay.add(this);
    questions.alarms.set(this, timeout_ms);
    this.#go();
  }

  /** True when a new leader of `group` may help this question on. */
  concerns(group: string): boolean {
    return this.#question.group === group || this.#question.group === '';
  }

  /** It may change something. */
  get hasEffect(): boolean {
    return this.#question.effect;
  }

  /** It changes nothing, and is not about the session: only its caller needs the answer. */
  get isRead(): boolean {
    return !this.#question.effect && !this.#question.leader;
  }

  /** A link or a leader has changed. */
  wake(): void {
    const { group } = this.#question;
    if (this.#correlation === 0) {
      this.#go();
      return;
    }
    if (!this.#question.leader) return;
    const leader = this.#questions.links.leaderLink(group);
    if (leader === undefined || leader === this.#link) return;
    // The node that was asked leads no more, and may never answer.
    this.#withdraw();
    this.#tried.clear();
    this.#go();
  }

  /** Ends the question: its caller gave up, or the client was closed. Does nothing when it has ended already. */
  abandon(why: 'CANCELLED' | 'CLOSED'): void {
    if (this.#questions.underWay.has(this)) this.#giveUp(givenUp(why, this.#never));
  }

  /** True when the question has had no effect, and will have none. */
  get #never(): boolean {
    return !this.#question.effect || (!this.#doubt && this.#correlation === 0);
  }

  /** Ends the question with `error`, which is definite unless the question may have had an effect. */
  #giveUp(error: ConcordError): void {
    const { code, message, details } = error;
    const definite = this.#never;
    this.#end();
    this.#question.failed(new ConcordError(code, message, { definite, details }));
  }

  fire(): void {
    const { node } = this.#question;
    const ms = Math.round(this.#questions.alarms.now() - this.#started_ms);
    const what = `no response${node === '' ? '' : ` from ${node}`} within ${ms} ms`;
    const subject = subjectOfQuestion(this.#question.message(0, 0));
    if (!this.#never)
      this.#giveUp(new ConcordError('TIMEOUT', toldOf({ subject, never: false, returns: false }, what)));
    else this.#giveUp(this.#refusal ?? this.#obstacle() ?? new ConcordError('DEADLINE', about(subject, what)));
  }

  onResponse(answer: NodeResponse, link: Link): void {
    this.#correlation = 0;
    this.#question.hops?.answered(this.#hop, answer);
    switch (answer.kind) {
      case 'reply':
      case 'answer':
        this.#end();
        this.#question.answered(answer, link, this.#sent_ms);
        return;
      case 'failure':
        this.#refused(failureError(answer), link);
        return;
      case 'pending':
        this.#giveUp(
          new ConcordError('INTERNAL', `node ${link.node} responded with PENDING to a request that cannot wait`),
        );
        return;
      default:
        answer satisfies never;
    }
  }

  onLost(_link: Link, handed: number): void {
    this.#correlation = 0;
    this.#question.hops?.lost(this.#hop);
    // What has never left can be asked elsewhere.
    if (handed !== this.#handed) this.#doubt = true;
    const { effect, node } = this.#question;
    if (effect && node !== '' && this.#question.once !== true)
      this.#giveUp(new ConcordError('UNREACHABLE', `lost the connection to ${node}`));
    else this.#go();
  }

  #refused(error: ConcordError, link: Link): void {
    const treatment = treatmentOf(error.code);
    if (!error.definite) this.#doubt = true;
    const isStuck = treatment === 'elsewhere' && (!this.#question.follow || this.#isAnothersToAnswer(error));
    // The process that was asked knows whether it has done it, and will always say the same.
    const isFinal = this.#question.once === true && !error.definite;
    if (isFinal || isStuck || (treatment !== 'elsewhere' && treatment !== 'again')) {
      const { code, message, details } = error;
      this.#giveUp(new ConcordError(code, message, { details }));
      return;
    }
    this.#refusal = error;
    const { group } = this.#question;
    const { leader } = error.details;
    if (typeof leader === 'string') this.#hint = leader;
    if ((this.#question.leader && treatment === 'elsewhere') || (group !== '' && error.code === 'MOVED'))
      this.#questions.links.recordRedirect(group, link, error);
    this.#go();
  }

  /** Only one node may be asked, and another one would have to answer. No pause helps. */
  #isAnothersToAnswer({ code }: ConcordError): boolean {
    return this.#question.node !== '' && (code === 'MOVED' || code === 'NOT_LEADER');
  }

  /** Asks the next node, or waits for one. */
  #go(): void {
    const { alarms } = this.#questions;
    const lost = this.#isBound() ? this.#whyLost() : '';
    if (lost !== '') {
      this.#giveUp(new ConcordError('TIMEOUT', `${lost}; the call may have taken effect`));
      return;
    }
    const link = this.#choose();
    if (link === undefined) {
      this.#tried.clear();
      const obstacle = this.#question.follow ? undefined : this.#obstacle();
      if (obstacle !== undefined) {
        this.#giveUp(obstacle);
        return;
      }
      if (this.#pause.slot === UNSET_SLOT) alarms.set(this.#pause, this.#backoff.next());
      return;
    }
    alarms.clear(this.#pause);
    if (!link.hasCapacity(this.#room)) return;
    const { group, leader } = this.#question;
    this.#tried.add(link);
    this.#link = link;
    this.#life = link.instanceId;
    this.#sent_ms = alarms.now();
    if (!this.#doubt) this.#doubtSince_ms = this.#sent_ms;
    this.#correlation = link.register(this);
    this.#handed = link.flushCount;
    this.#hop = this.#question.hops?.sent(link, this.#correlation, leader ? group : '');
    const left_ms = Math.max(1, Math.min(Math.floor(this.at_ms - this.#sent_ms), DEADLINE_MS_MAX));
    link.send(this.#question.message(this.#correlation, left_ms));
  }

  /** Only the process that was asked can tell what became of it. */
  #isBound(): boolean {
    return this.#question.once === true && this.#doubt;
  }

  /** Why nobody can tell any more what became of the question; '' while the process that was asked can. */
  #whyLost(): string {
    const node = this.#link?.node ?? '';
    if (this.#link?.isUp && this.#link.instanceId !== this.#life) return `node ${node} restarted before it responded`;
    if (this.#link?.failure?.isPortClosed) return `lost the connection to ${node}, which no longer accepts connections`;
    const isForgotten = this.#questions.alarms.now() - this.#doubtSince_ms >= AGAIN_MS_MAX;
    return isForgotten ? `no response from ${node} within ${AGAIN_MS_MAX / 1000} s` : '';
  }

  #choose(): Link | undefined {
    const { links } = this.#questions;
    const { node, group } = this.#question;
    const fresh = (link: Link | undefined) => (link !== undefined && !this.#tried.has(link) ? link : undefined);
    if (this.#isBound()) return fresh(this.#link?.isUp ? this.#link : undefined);
    if (node !== '') return fresh(links.get(node));
    if (!this.#question.leader) {
      const known = fresh(links.get(this.#hint)) ?? fresh(links.readLink(group));
      return known ?? links.firstAvailable(this.#tried);
    }
    const leader = links.leaderLink(group);
    return leader === undefined && this.#askRound ? links.nextAfter(this.#link) : fresh(leader);
  }

  /** Why nobody can be asked at the moment, or undefined. */
  #obstacle(): ConcordError | undefined {
    const { links } = this.#questions;
    const { node, group } = this.#question;
    if (this.#question.leader) {
      const obstacle = links.sendBlockerFor(group);
      return obstacle && new ConcordError(obstacle.code, obstacle.message, { details: obstacle.details });
    }
    if (node !== '' && links.get(node) === undefined)
      return new ConcordError('UNREACHABLE', `no connection to ${node}`);
    if (links.firstAvailable() !== undefined) return undefined;
    const { text, details } = links.unreachableReason;
    return new ConcordError('UNREACHABLE', `no node of the cluster could be reached${text}`, { details });
  }

  #withdraw(): void {
    if (this.#correlation === 0) return;
    this.#link?.forget(this.#correlation);
    this.#correlation = 0;
    this.#doubt = true;
  }

  #end(): void {
    this.#withdraw();
    this.#questions.alarms.clear(this);
    this.#questions.alarms.clear(this.#pause);
    this.#questions.underWay.delete(this);
  }
}

/** What a question is about, for errors: `queue jobs` for instance; '' when that has no name. */
function subjectOfQuestion(message: Message): string {
  if (message.kind === 'read') return subjectOf(message);
  return message.kind === 'cache_read' || message.kind === 'cache_write' ? `key ${message.key}` : '';
}
