/**
 * Injects a mutation into a process: `node --import ./dist/test/mutations/inject.js`, with the mutation's edits as JSON
 * in the variable MUTATION_EDITS. The files in dist/ stay unchanged, so a mutation needs no copy and no build.
 */
import { register } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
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
// A node that imports this file must run the compiled modules, because its bundle lacks the mutation.
const launcher = [pathToFileURL(join(root, compiledPathOf('node/main.ts'))).href, "import './program.js';"] as const;
register('./module-hooks.js', import.meta.url, { data: new Map([...sourceByUrl, launcher]) });
// Mocha loads tests with require(), which skips these hooks but finds the modules that are already loaded.
for (const url of sourceByUrl.keys()) await import(url);
