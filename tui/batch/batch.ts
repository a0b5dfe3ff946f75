/** A batch as it is run: every name known, every quantity a number, every command parsed once already. */
import type { Durability } from '../../protocol/client/types.js';
import type { FaultMode } from '../cluster/types.js';
import type { Expectation } from './expectation.js';
import type { SourceLocation } from './source.js';
import type { Template } from './template.js';

/** A batch. */
export interface Batch {
  /** The file as it was named. */
  readonly file: string;
  readonly name: string;
  readonly target: BatchTarget;
  readonly drill: DrillSettings;
  readonly clients: readonly BatchClient[];
  /** Commands are independent of each other: a client goes on after a miss. */
  readonly continueOnFailure: boolean;
  /** What is said of the file before it is run. */
  readonly notes?: readonly string[];
}

/** What `concord drill` goes by when it plays the batch. */
export interface DrillSettings {
  /** The longest time without service that it allows, ms. */
  readonly allowedOutage_ms: number;
  /** Where a write of the load beside it is when it is acknowledged. */
  readonly cacheDurability: Durability;
  /** Bytes of each of its messages. */
  readonly messageBytes: number;
}

/** The terms of a batch that says none. */
export const DEFAULT_DRILL_SETTINGS: DrillSettings = {
  allowedOutage_ms: 10_000,
  cacheDurability: 'memory',
  messageBytes: 0,
};

/** The cluster a batch wants: one made for it, one by its addresses, or the local one. */
export type BatchTarget =
  | { readonly kind: 'temp'; readonly nodes: number; readonly faults?: FaultMode }
  | { readonly kind: 'connect'; readonly addresses: readonly string[] }
  | { readonly kind: 'local' };

/** A client: a session and what it does. Clients run in parallel. */
export interface BatchClient {
  readonly name: string;
  readonly variables: ReadonlyMap<string, unknown>;
  /** TTL of its session, ms; null for what the client library gives it. */
  readonly ttl_ms: number | null;
  readonly steps: readonly BatchStep[];
  /** Run at its end, whatever came of its steps. */
  readonly finally: readonly BatchStep[];
}

/** One thing a client does. */
export type BatchStep = RunStep | DoStep | BarrierStep | SleepStep | VanishStep;

/** A step that does something by itself and is reported. */
export type LeafStep = Exclude<BatchStep, DoStep>;

/** Runs a command. */
export interface RunStep {
  readonly kind: 'run';
  /** Counted from 1 through all steps of its client. */
  readonly number: number;
  readonly location: SourceLocation;
  readonly command: Template;
  readonly expect: Expectation | null;
  /** Variables and the fields of the reply that they take. */
  readonly capture: readonly (readonly [name: string, field: string])[];
  /** Time in which the expectation has to come true; null: at the first try. */
  readonly within_ms: number | null;
  /** The client whose session runs it; null for its own. */
  readonly as: string | null;
  readonly repeat: Repetition | null;
}

/** Runs steps one after another, as often as it is told. */
export interface DoStep {
  readonly kind: 'do';
  readonly steps: readonly BatchStep[];
  readonly repeat: Repetition | null;
}

/** Waits until every client that has this barrier has come to it. */
export interface BarrierStep {
  readonly kind: 'barrier';
  readonly number: number;
  readonly location: SourceLocation;
  readonly name: string;
}

/** Waits. */
export interface SleepStep {
  readonly kind: 'sleep';
  readonly number: number;
  readonly location: SourceLocation;
  readonly ms: number;
}

/** Cuts a client off without a word, as if its process were killed: its session ends only when its TTL is over. */
export interface VanishStep {
  readonly kind: 'vanish';
  readonly number: number;
  readonly location: SourceLocation;
  readonly client: string;
}

/** How often, and how long to wait in between. `${i}` counts from 1. */
export interface Repetition {
  readonly times: number;
  readonly pace_ms: number;
}

/** The steps that are reported, those inside `do` included. */
export function flattenSteps(steps: readonly BatchStep[]): LeafStep[] {
  return steps.flatMap((step) => (step.kind === 'do' ? flattenSteps(step.steps) : [step]));
}

export function countSteps({ clients }: Batch): number {
  return clients.flatMap((client) => flattenSteps([...client.steps, ...client.finally])).length;
}
