/** What a load is, and the helpers that all loads use. */
import type { RandomChoices } from '../../differential/random-choices.js';
import type { ScenarioApp } from '../../support/client/bullmq/scenario.js';

export interface LoadContext {
  /** A load must draw in an order that does not depend on timing. */
  readonly random: RandomChoices;
  /** Two clients of one empty queue. */
  readonly apps: readonly [ScenarioApp, ScenarioApp];
}

/** Prepares its queue, and returns the function that runs it. The results must not depend on timing. */
export type Load = (context: LoadContext) => Promise<() => Promise<Record<string, unknown>>>;

/** Resolves with the result of a call, or with the message of its error. */
export const outcomeOf = (call: Promise<unknown>) => call.catch((error: Error) => `error: ${error.message}`);

/** Makes all calls without awaiting any, and resolves with their outcomes by name. */
export async function callAll(calls: readonly (readonly [name: string, call: () => Promise<unknown>])[]) {
  const outcomes = await Promise.all(calls.map(([, call]) => outcomeOf(call())));
  return Object.fromEntries(calls.map(([name], i) => [`#${i} ${name}`, outcomes[i]]));
}

export const times = <T>(count: number, create: (index: number) => T) =>
  Array.from({ length: count }, (_, index) => create(index));
