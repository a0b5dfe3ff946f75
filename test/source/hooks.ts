/** Lets Node.js run the project's TypeScript without a build. Node.js strips the types, and esbuild translates JSX. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire, enableCompileCache, registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';

const PROJECT_URL = new URL('../../', import.meta.url);
const SOURCE_URLS = ['node/', 'protocol/', 'tui/', 'test/'].map((directory) => new URL(directory, PROJECT_URL).href);

// The cache is keyed by each file's text, and also holds the text without its types.
enableCompileCache(fileURLToPath(new URL('.build/compile-cache', PROJECT_URL)));

registerHooks({
  resolve(specifier, context, nextResolve) {
    if (!/^(\.|file:).*\.js$/.test(specifier)) return nextResolve(specifier, context);
    const stem = new URL(specifier.slice(0, -'.js'.length), context.parentURL).href;
    if (!SOURCE_URLS.some((url) => stem.startsWith(url))) return nextResolve(specifier, context);
    return nextResolve(existsSync(new URL(`${stem}.tsx`)) ? `${stem}.tsx` : `${stem}.ts`, context);
  },
  load(url, context, nextLoad) {
    if (!url.endsWith('.tsx')) return nextLoad(url, context);
    // Most tests need no JSX, and so need not load esbuild.
    const { transformSync }: typeof import('esbuild') = createRequire(import.meta.url)('esbuild');
    const options = { loader: 'tsx', jsx: 'automatic', sourcefile: url, sourcemap: 'inline' } as const;
    return { format: 'module', source: transformSync(readFileSync(new URL(url)), options).code, shortCircuit: true };
  },
});
