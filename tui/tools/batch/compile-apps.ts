/** Compiles the `apps` of a batch file, and checks that each of their names has only one meaning in a step. */
import { dirname, resolve } from 'node:path';
import { LIMITS } from '../../../protocol/limits.js';
import { isNodeWord } from '../../commands/parser/node-words.js';
import { RUNNER_VARIABLES } from './app-environment.js';
import type { BatchApp, BatchClient } from './batch.js';
import { BATCH_LIMITS } from './limits.js';
import type { QuantityReader } from './quantities.js';
import type { RawBatch } from './schema.js';
import type { BatchErrors, BatchSource } from './source.js';

/** Returns the copies of all apps. */
export function compileApps(
  raw: RawBatch,
  clients: readonly BatchClient[],
  quantities: QuantityReader,
  { file, source, errors }: { readonly file: string; readonly source: BatchSource; readonly errors: BatchErrors },
): BatchApp[] {
  const { apps_max } = BATCH_LIMITS;
  const ownerByName = new Map([...clients, ...(raw.clients ?? [])].map(({ name }) => [name, 'a client']));
  const findProblem = (name: string) => {
    if (name.length > LIMITS.id_length_max) return `is longer than ${LIMITS.id_length_max} characters`;
    if (isNodeWord(name) || /^n\d+$/.test(name)) return 'stands for a node';
    return ownerByName.has(name) ? `is also that of ${ownerByName.get(name)}` : null;
  };
  const copies = [...(raw.apps ?? [])].flatMap(([app, { run, count, exits = false, env = new Map() }]) => {
    const path = ['apps', app];
    const length = count === undefined ? 0 : quantities.readCount(count, [...path, 'count'], apps_max);
    const numbered = Array.from({ length }, (_, copy) => `${app}-${copy + 1}`);
    for (const name of [app, ...numbered]) {
      const problem = findProblem(name);
      if (problem !== null)
        errors.addOnce(`app ${app}`, source.locateKey(path), `the app name ${name} ${problem}: rename the app`);
      ownerByName.set(name, 'another app');
    }
    const variables = [...env].map(([name, value]) => {
      const at = [...path, 'env', name];
      if (RUNNER_VARIABLES.includes(name))
        errors.add(source.locateKey(at), `the runner sets ${name}: remove it from \`env\``);
      return [name, quantities.readText(String(value), at)];
    });
    const command = quantities.readText(run, [...path, 'run']);
    const fields = { app, command, exits, env: Object.fromEntries(variables), directory: dirname(resolve(file)) };
    return (count === undefined ? [app] : numbered).map((name) => ({ name, ...fields }));
  });
  if (copies.length > apps_max)
    errors.add(source.locateKey(['apps']), `a batch can have at most ${apps_max} copies of apps, got ${copies.length}`);
  return copies;
}
