/**
 * The progress of one command: its stage, its sequence number and its attempt in flight. Only this class changes them.
 */
import type { Link, LinkRequest } from '../../links/link.js';
import type { Attempt } from '../lanes/flow-window.js';

/**
 * `waiting`: not sent yet, and has no sequence number. `numbered`: sent at least once, with no response yet. `pending`:
 * in a wait queue of the cluster, which sends the outcome later. `batched`: part of a batch. `done`: finished.
 */
export type CallStage = 'waiting' | 'numbered' | 'pending' | 'batched' | 'done';

export class CallProgress {
  #stage: CallStage = 'waiting';
  #sequence = 0;
  #correlation = 0;
  #link: Link | undefined;
  #lastAttempt: Attempt | undefined;
  #isInDoubt = false;

  get stage(): CallStage {
    return this.#stage;
  }

  /** The sequence number in the current session, or 0 if the command has none. */
  get sequence(): number {
    return this.#sequence;
  }

  get isInFlight(): boolean {
    return this.#correlation !== 0;
  }

  /** The link of the last attempt. */
  get link(): Link | undefined {
    return this.#link;
  }

  /** Undefined if the command was never sent. */
  get lastAttempt(): Attempt | undefined {
    return this.#lastAttempt;
  }

  /** True if an attempt ended without a definite rejection, so the command may have run. */
  get isInDoubt(): boolean {
    return this.#isInDoubt;
  }

  joinBatch(): void {
    this.#expect('join a batch', this.#stage === 'waiting');
    this.#stage = 'batched';
  }

  /** `isInDoubt` is true if the batch may have run. */
  leaveBatch(isInDoubt: boolean): void {
    this.#expect('leave its batch', this.#stage === 'batched');
    this.#stage = 'waiting';
    this.#isInDoubt = isInDoubt;
  }

  assignSequence(sequence: number): void {
    this.#expect('get a sequence number', this.#stage === 'waiting');
    this.#stage = 'numbered';
    this.#sequence = sequence;
  }

  /** Registers `request` for the response to a new attempt, and returns the attempt's correlation id. */
  beginAttempt(attempt: Attempt, link: Link, request: LinkRequest): number {
    this.#expect('be sent', !this.isInFlight && (this.#stage === 'numbered' || this.#stage === 'pending'));
    this.#lastAttempt = attempt;
    this.#link = link;
    this.#correlation = link.register(request);
    return this.#correlation;
  }

  /** Ignores the response to the attempt in flight, if there is one. The command is then in doubt. */
  abandonAttempt(): void {
    if (this.isInFlight) this.markInDoubt();
    this.forgetAttempt();
  }

  /** Like `abandonAttempt`, if the command's outcome is already known or no longer matters. */
  forgetAttempt(): void {
    if (!this.isInFlight) return;
    this.#link?.forget(this.#correlation);
    this.endAttempt();
  }

  markInDoubt(): void {
    this.#isInDoubt = true;
  }

  markPending(): void {
    this.#expect('wait in the cluster', this.#stage === 'numbered');
    this.#stage = 'pending';
  }

  /** Ends the command in any stage. Calling it again has no effect. */
  markDone(): void {
    this.forgetAttempt();
    this.#stage = 'done';
    this.#link = undefined;
  }

  resetForNextSession(): void {
    this.#expect('change its session', this.#stage === 'waiting' || this.#stage === 'numbered');
    this.forgetAttempt();
    this.#stage = 'waiting';
    this.#sequence = 0;
    this.#isInDoubt = false;
  }

  /** The link has removed the attempt, because its response has arrived or its connection has closed. */
  protected endAttempt(): void {
    this.#expect('get a response', this.isInFlight);
    this.#correlation = 0;
    this.#lastAttempt?.window.endAttempt(this.#lastAttempt);
  }

  #expect(action: string, isAllowed: boolean): void {
    if (isAllowed) return;
    const state = `${this.#stage}${this.isInFlight ? ' and in flight' : ''}`;
    throw new Error(`internal error of the Concord client: a call that is ${state} cannot ${action}`);
  }
}
