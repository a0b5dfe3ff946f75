/** What commands were given that their sessions have not confirmed yet, and what those ask for that wait. */
import { flag, list, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { pairKey } from '../keys.js';
import type { RowCodec } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

/**
 * How messages are asked for. `dequeue`: one, which is gone at once. `take` one, `takeAll` several: they are gone once the command is confirmed.
 * `work`: several, which the worker has to acknowledge.
 */
export const FORMS = { dequeue: 0, take: 1, takeAll: 2, work: 3 } as const;

/** What a command asks for. */
export interface Request {
  readonly form: number;
  /** Messages, at most. */
  readonly most: number;
  /** How long a worker has for them. */
  readonly visibility_ms: number;
}

/** What a command was given. */
export interface Loan {
  readonly queue: string;
  readonly request: Request;
  /** Id and delivery of each message, one behind the other. Nothing: it waits; or has confirmed what it had, and may not have more. */
  readonly messages: readonly number[];
  /** It was not given at once: then it is confirmed by name, not with all that came before another command. */
  readonly waited: boolean;
}

const NOTHING: readonly number[] = [];
const NO_LOANS: readonly Loan[] = [];
const CLOSED: Loan = {
  queue: '',
  request: { form: FORMS.take, most: 0, visibility_ms: 0 },
  messages: NOTHING,
  waited: false,
};

const LOAN = tuple(text(LIMITS.name_length_max), u32, u32, u32, list(u53, LIMITS.items_max), flag);
const LOAN_ROW: RowCodec<unknown, Loan> = {
  pack: ({ queue, request: { form, most, visibility_ms }, messages, waited }) => [
    queue,
    form,
    most,
    visibility_ms,
    messages,
    waited,
  ],
  unpack(packed) {
    const [queue, form, most, visibility_ms, messages, waited] = LOAN.check(packed);
    return { queue, request: { form, most, visibility_ms }, messages, waited };
  },
  since: 3,
};

/** Loans by (session, lane number). As bounded as the answers that a session leaves unconfirmed. */
export class Loans {
  readonly #table: Table<readonly [number, number], Loan>;
  /** Told from the table: by session the numbers of those that did not wait, ascending. */
  readonly #atOnce = new Map<number, number[]>();

  constructor(tables: Tables) {
    this.#table = tables.open('queues.loans', pairKey, LOAN_ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [[session, lane], { waited }] of this.#table.scan()) if (!waited) this.#note(session, lane);
  }

  get(session: number, lane: number): Loan | undefined {
    return this.#table.size === 0 ? undefined : this.#table.get([session, lane]);
  }

  /** A command was given something, or has begun to wait. Numbers of a session rise, but for those that waited. */
  put(session: number, lane: number, loan: Loan): void {
    this.#table.put([session, lane], loan);
    if (!loan.waited) this.#note(session, lane);
  }

  /** A command that waited has nothing any more. */
  delete(session: number, lane: number): void {
    if (this.#table.size > 0) this.#table.delete([session, lane]);
  }

  /** A command that did not wait may have nothing any more, and its number stays known: it is not as if it had never been given anything. */
  close(session: number, lane: number): void {
    this.#table.put([session, lane], CLOSED);
  }

  /** Takes out what was lent at once to commands up to a number. */
  upTo(session: number, lane: number): readonly Loan[] {
    const numbers = this.#atOnce.get(session);
    if (numbers === undefined) return NO_LOANS;
    const loans: Loan[] = [];
    const count = numbers.findIndex((number) => number > lane);
    for (const number of numbers.splice(0, count === -1 ? numbers.length : count)) {
      const loan = this.#table.get([session, number]);
      this.#table.delete([session, number]);
      if (loan !== undefined) loans.push(loan);
    }
    if (numbers.length === 0) this.#atOnce.delete(session);
    return loans;
  }

  /** Takes out all that these sessions have. */
  end(sessions: readonly number[]): Loan[] {
    // Numbers may be left of commands that have nothing any more.
    if (this.#table.size === 0 && this.#atOnce.size === 0) return [];
    const loans: Loan[] = [];
    for (const session of sessions) {
      for (const [key, loan] of this.#table.scan([session, 0], [session + 1, 0])) {
        this.#table.delete(key);
        loans.push(loan);
      }
      this.#atOnce.delete(session);
    }
    return loans;
  }

  #note(session: number, lane: number): void {
    const numbers = this.#atOnce.get(session);
    if (numbers === undefined) this.#atOnce.set(session, [lane]);
    else numbers.push(lane);
  }
}
