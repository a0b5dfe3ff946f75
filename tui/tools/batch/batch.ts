/** Types of a compiled batch, in which names are resolved, quantities are numbers and commands are validated. */

import type { Durability } from '../../../protocol/client/types.js';
import type { NumericSettings } from '../../../protocol/config/numeric-settings.js';
import type { FaultMode } from '../../supervisor/types.js';
import type { Expectation } from './expectation.js';
import type { SourceLocation } from './source.js';
import type { Template } from './template.js';

export const STRUCTURED_EXTENSIONS = ['.yaml', '.yml', '.json'];

export interface Batch {
  readonly file: string;
  readonly name: string;
  readonly target: BatchTarget;
  readonly drill: DrillSettings;
  readonly clients: readonly BatchClient[];
  readonly apps: readonly BatchApp[];
  /** If true, the commands are independent, so a client continues after a failed step. */
  readonly continueOnFailure: boolean;
}

export interface DrillSettings {
  readonly allowedOutage_ms: number;
  readonly cacheDurability: Durability;
  readonly messageBytes: number;
}

export const DEFAULT_DRILL_SETTINGS: DrillSettings = {
  allowedOutage_ms: 10_000,
  cacheDurability: 'quorum',
  messageBytes: 0,
};

export type BatchTarget =
  | {
      readonly kind: 'temp';
      readonly nodes: number;
      readonly settings?: NumericSettings;
      readonly faults?: FaultMode;
    }
  | { readonly kind: 'connect'; readonly addresses: readonly string[] }
  | { readonly kind: 'local' };

/** One client of a batch: a session and the steps that it runs. The clients run concurrently. */
export interface BatchClient {
  readonly name: string;
  readonly variables: ReadonlyMap<string, unknown>;
  /** TTL of the client's session; null for the client library's default. */
  readonly ttl_ms: number | null;
  readonly steps: readonly BatchStep[];
  /** Cleanup steps, which run last even if an earlier step failed. */
  readonly finally: readonly BatchStep[];
}

/** One copy of a user's program that runs beside the steps. */
export interface BatchApp {
  /** The copy's name, which is also its client ID. */
  readonly name: string;
  /** The key in `apps`, which all copies share. */
  readonly app: string;
  /** A command line for the shell. */
  readonly command: string;
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
  /** If true, the app must exit by itself with code 0. Otherwise it must run until it is stopped. */
  readonly exits: boolean;
}

export type BatchStep = RunStep | DoStep | BarrierStep | SleepStep | VanishStep;

/** A step that contains no other steps. Only leaf steps are reported. */
export type LeafStep = Exclude<BatchStep, DoStep>;

interface LeafStepFields {
  /** The step's position among all leaf steps of its client, starting at 1. */
  readonly number: number;
  readonly location: SourceLocation;
  /** The `name` of the step, after those of the `do` steps that contain it. Absent if none of them has a name. */
  readonly title?: string;
}

export interface RunStep extends LeafStepFields {
  readonly kind: 'run';
  readonly command: Template;
  readonly expect: Expectation | null;
  /** Variables to set, each with the path of the reply field that supplies its value. */
  readonly capture: readonly (readonly [name: string, field: string])[];
  /** The command is retried for up to this long until it meets the expectation; null allows only one attempt. */
  readonly within_ms: number | null;
  /** The client whose session runs the command; null for the step's own client. */
  readonly asClient: string | null;
  readonly repeat: Repetition | null;
}

export interface DoStep {
  readonly kind: 'do';
  readonly steps: readonly BatchStep[];
  readonly repeat: Repetition | null;
}

export interface BarrierStep extends LeafStepFields {
  readonly kind: 'barrier';
  readonly name: string;
}

export interface SleepStep extends LeafStepFields {
  readonly kind: 'sleep';
  readonly ms: number;
}

/** Disconnects a client abruptly, as if its process were killed. Its session ends only when the TTL expires. */
export interface VanishStep extends LeafStepFields {
  readonly kind: 'vanish';
  readonly client: string;
}

/** The number of repetitions of a step, and the delay between them. The variable `${i}` counts them from 1. */
export interface Repetition {
  readonly times: number;
  readonly pace_ms: number;
}

export function flattenSteps(steps: readonly BatchStep[]): LeafStep[] {
  return steps.flatMap((step) => (step.kind === 'do' ? flattenSteps(step.steps) : [step]));
}

export function countSteps({ clients }: Batch): number {
  return clients.flatMap((client) => flattenSteps([...client.steps, ...client.finally])).length;
}
