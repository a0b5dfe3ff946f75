/** What was asked for a call, of which nodes, and when: noted for whoever wants to know where its time went. */
import { ConcordError } from '../../errors.js';
import type { MessageOf } from '../../messages.js';
import type { RequestTimings, TraceHop } from '../../told.js';
import type { Link, NodeResponse } from '../links/link.js';
import { readReply } from './treatment.js';

/** Requests of one call that are noted. A long file takes more; then it is the way of its beginning. */
const HOPS_MAX = 1000;

export class Hops {
  readonly all: TraceHop[] = [];
  readonly now: () => number;
  readonly began: number;
  readonly #asks: boolean;
  /** A group whose leader nobody knew when something was to be sent there, or ''. */
  leaderless = '';
  /** Nodes that have yet to tell of requests, and who waits for that. */
  #open = 0;
  #whole: (() => void) | undefined;

  /** `asks`: each node is asked to tell of the request. */
  constructor(now: () => number, asks: boolean) {
    this.now = now;
    this.began = now();
    this.#asks = asks;
  }

  /** A request is about to leave. The question about it goes ahead of it, so that the node knows it when it comes. */
  sent(link: Link, correlation: number, group: string): TraceHop | undefined {
    if (this.all.length === HOPS_MAX) return undefined;
    const hop: TraceHop = {
      node: link.node,
      group,
      sent: this.now(),
      answered: null,
      refused: '',
      index: 0,
      isWaiting: false,
      ended: null,
      endedBy: 0,
      heldBy: '',
      told: null,
    };
    this.all.push(hop);
    if (this.#asks) this.#ask(link, correlation, hop);
    return hop;
  }

  answered(hop: TraceHop | undefined, answer: NodeResponse): void {
    if (hop === undefined) return;
    hop.answered = this.now();
    if (answer.kind === 'failure') hop.refused = answer.code;
    else if (answer.kind !== 'answer') hop.index = answer.index;
    hop.isWaiting = answer.kind === 'pending';
  }

  /** A command that waited has its outcome. */
  ended(hop: TraceHop | undefined, outcome: MessageOf<'outcome'>): void {
    if (hop === undefined || hop.ended !== null) return;
    hop.heldBy = holdersIn(readReply(outcome, hop.node));
    hop.ended = this.now();
    hop.isWaiting = false;
    hop.endedBy = outcome.index;
  }

  /** The connection was lost before an answer came. */
  lost(hop: TraceHop | undefined): void {
    if (hop === undefined) return;
    hop.answered = this.now();
    hop.refused = 'UNREACHABLE';
  }

  /** Calls `done` once all nodes have told. */
  whole(done: () => void): void {
    if (this.#open === 0) done();
    else this.#whole = done;
  }

  #ask(link: Link, request: number, hop: TraceHop): void {
    this.#open++;
    const end = () => {
      if (--this.#open === 0) this.#whole?.();
    };
    const answered = (answer: NodeResponse) => {
      // A node of an earlier release does not know the question.
      if (answer.kind === 'answer') hop.told = toldIn(answer.value);
      end();
    };
    const correlation = link.register({ onResponse: answered, onLost: end });
    link.send({ kind: 'admin', correlation, deadline_ms: 0, word: 'trace', argument: { request } });
  }
}

/** Whom a refusal names as holders of what was asked for, or ''. */
function holdersIn(value: unknown): string {
  const holders = value instanceof ConcordError ? value.details['holders'] : undefined;
  if (!Array.isArray(holders)) return '';
  return holders
    .map(({ client, session }: { client?: string; session?: number }) => client || `session ${session}`)
    .join(' and ');
}

function toldIn(value: unknown): RequestTimings | null {
  return typeof value === 'object' && value !== null && 'arrived' in value ? (value as RequestTimings) : null;
}
