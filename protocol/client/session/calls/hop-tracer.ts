/** Records each request (hop) of a traced call, with its node and timings, for the latency report. */
import { ConcordError } from '../../../errors.js';
import type { RequestTimings, TraceHop } from '../../../schema/trace-data.js';
import type { MessageOf } from '../../../wire/messages.js';
import type { Link, NodeResponse } from '../../links/link.js';
import { decodeReply } from './retry-policy.js';

/** If a call makes more requests, as a large file transfer does, only its first requests are traced. */
const HOPS_MAX = 1000;

export class HopTracer {
  readonly hops: TraceHop[] = [];
  readonly now: () => number;
  readonly started_ms: number;
  readonly #queriesNodes: boolean;
  /** A Raft group whose leader was unknown when a request was ready to be sent to it, or '' for none. */
  leaderlessGroup = '';
  #pendingTimings = 0;
  #onComplete: (() => void) | undefined;

  constructor(now: () => number, queriesNodes: boolean) {
    this.now = now;
    this.started_ms = now();
    this.#queriesNodes = queriesNodes;
  }

  /**
   * Call before sending a request. The timing query goes out first, so that the node can recognize the request.
   * `previous` is the command's previous attempt: if that was waiting, the wait continues in the new one.
   */
  recordSend(link: Link, correlation: number, group: string, previous?: TraceHop): TraceHop | undefined {
    if (previous?.isWaiting) {
      previous.isWaiting = false;
      previous.ended = this.now();
    }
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

  /** Records the final result of a command that had to wait, for example for a lock. */
  recordOutcome(hop: TraceHop | undefined, outcome: MessageOf<'outcome'>): void {
    if (hop === undefined || hop.ended !== null) return;
    hop.heldBy = formatHolders(decodeReply(outcome, hop.node));
    hop.ended = this.now();
    hop.isWaiting = false;
    hop.endedBy = outcome.index;
  }

  recordLoss(hop: TraceHop | undefined): void {
    if (hop === undefined) return;
    hop.answered = this.now();
    hop.refused = 'UNREACHABLE';
  }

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
      if (response.kind === 'answer') hop.told = parseTimings(response.value);
      onDone();
    };
    const correlation = link.register({ onResponse, onLost: onDone });
    link.send({ kind: 'admin', correlation, deadline_ms: 0, word: 'trace', argument: { request } });
  }
}

/** Returns the holders that a lock or semaphore error names, or '' if it names none. */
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
