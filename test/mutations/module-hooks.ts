/** Module loader hooks that return the mutated code in place of a compiled file. `inject.ts` registers them. */
import type { InitializeHook, LoadHook } from 'node:module';

let sourceByUrl: ReadonlyMap<string, string> = new Map();

export const initialize: InitializeHook<ReadonlyMap<string, string>> = (data) => {
  sourceByUrl = data;
};

export const load: LoadHook = (url, context, nextLoad) => {
  const source = sourceByUrl.get(url);
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true };
};
