/**
 * Injects a mutation into a process: `node --import ./dist/test/mutations/inject.js`, with the mutation's edits as JSON
 * in the variable MUTATION_EDITS. The files in dist/ stay unchanged, so a mutation needs no build.
 */
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { transform } from 'esbuild';
import { applyEdits } from './mutation.js';
import { compiledPathOf, projectRoot } from './project-files.js';

const root = projectRoot();
const sourceByUrl = new Map<string, string>();
for (const [file, text] of applyEdits(root, JSON.parse(process.env['MUTATION_EDITS'] ?? ''))) {
  const { code } = await transform(text, {
    loader: 'ts',
    target: 'es2023',
    tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: true } },
  });
  sourceByUrl.set(pathToFileURL(join(root, compiledPathOf(file))).href, code);
}
// Simulated clients bundle the BullMQ backend from files, which no module hook can change.
const backendSources = [...sourceByUrl].filter(([url]) => url.includes('/adapters/bullmq/'));
if (backendSources.length > 0) {
  const original = join(root, 'dist/protocol');
  const copy = mkdtempSync(join(root, 'dist/.mutated-'));
  process.on('exit', () => rmSync(copy, { recursive: true }));
  cpSync(original, copy, { recursive: true });
  for (const [url, code] of backendSources) writeFileSync(copy + fileURLToPath(url).slice(original.length), code);
  process.env['MUTATED_PROTOCOL'] = copy;
}
// A node that imports this file must run the compiled modules, because its bundle lacks the mutation.
sourceByUrl.set(pathToFileURL(join(root, compiledPathOf('node/main.ts'))).href, "import './program.js';");
registerHooks({
  load(url, context, nextLoad) {
    const source = sourceByUrl.get(url);
    return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true };
  },
});
