/** What was asked for a call, of which nodes, and when: noted for whoever wants to know where its time went. */
import { ConcordError } from '../../errors.js';
import type { MessageOf } from '../../messages.js';
import type { RequestTimings, TraceHop } from '../../told.js';
import type { Link, NodeResponse } from '../links/link.js';
import { decodeReply } from './treatment.js';

/** Requests of one call that are noted. A long file takes more; then it is the way of its beginning. */
const HOPS_MAX = 1000;

export class HopTracer {
  readonly hops: TraceHop[] = [];
  readonly now: () => number;
  readonly started_ms: number;
  readonly #queriesNodes: boolean;
  /** A group whose leader nobody knew when something was to be sent there, or ''. */
  leaderlessGroup = '';
  /** Nodes that have yet to tell of requests, and who waits for that. */
  #pendingTimings = 0;
  #onComplete: (() => void) | undefined;

  /** `asks`: each node is asked to tell of the request. */
  constructor(now: () => number, queriesNodes: boolean) {
    this.now = now;
    this.started_ms = now();
    this.#queriesNodes = queriesNodes;
  }

  /** A request is about to leave. The question about it goes ahead of it, so that the node knows it when it comes. */
  recordSend(link: Link, correlation: number, group: string): TraceHop | undefined {
    if (this.hops.length === HOPS_MAX) return undefined;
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
    this.hops.push(hop);
    if (this.#queriesNodes) this.#queryTimings(link, correlation, hop);
    return hop;
  }

  recordResponse(hop: TraceHop | undefined, response: NodeResponse): void {
    if (hop === undefined) return;
    hop.answered = this.now();
    if (response.kind === 'failure') hop.refused = response.code;
    else if (response.kind !== 'answer') hop.index = response.index;
    hop.isWaiting = response.kind === 'pending';
  }

  /** A command that waited has its outcome. */
  recordOutcome(hop: TraceHop | undefined, outcome: MessageOf<'outcome'>): void {
    if (hop === undefined || hop.ended !== null) return;
    hop.heldBy = formatHolders(decodeReply(outcome, hop.node));
    hop.ended = this.now();
    hop.isWaiting = false;
    hop.endedBy = outcome.index;
  }

  /** The connection was lost before an answer came. */
  recordLoss(hop: TraceHop | undefined): void {
    if (hop === undefined) return;
    hop.answered = this.now();
    hop.refused = 'UNREACHABLE';
  }

  /** Calls `done` once all nodes have told. */
  whenComplete(done: () => void): void {
    if (this.#pendingTimings === 0) done();
    else this.#onComplete = done;
  }

  #queryTimings(link: Link, request: number, hop: TraceHop): void {
    this.#pendingTimings++;
    const onDone = () => {
      if (--this.#pendingTimings === 0) this.#onComplete?.();
    };
    const onResponse = (response: NodeResponse) => {
      // A node of an earlier release does not know the question.
      if (response.kind === 'answer') hop.told = parseTimings(response.value);
      onDone();
    };
    const correlation = link.register({ onResponse, onLost: onDone });
    link.send({ kind: 'admin', correlation, deadline_ms: 0, word: 'trace', argument: { request } });
  }
}

/** Whom a refusal names as holders of what was asked for, or ''. */
function formatHolders(value: unknown): string {
  const holders = value instanceof ConcordError ? value.details['holders'] : undefined;
  if (!Array.isArray(holders)) return '';
  return holders
    .map(({ client, session }: { client?: string; session?: number }) => client || `session ${session}`)
    .join(' and ');
}

function parseTimings(value: unknown): RequestTimings | null {
  return typeof value === 'object' && value !== null && 'arrived' in value ? (value as RequestTimings) : null;
}
