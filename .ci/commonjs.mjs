// Builds dist/cjs: the library and its test clusters as CommonJS, for Jest and for TypeScript projects that emit
// `require`. The package concord-client is made of the same files.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { build } from 'esbuild';
import { findDeclarations } from './declarations.mjs';

const OUT = 'dist/cjs';
const CLIENT = 'dist/protocol/client/index';
const TESTING = 'dist/tui/testing';

/** Makes test clusters use the library in index.js, so that a process has one copy of it. */
const SHARED_CLIENT = {
  name: 'shared client',
  setup({ onResolve }) {
    onResolve({ filter: /\/protocol\/client\/index\.js$/ }, () => ({ path: './index.js', external: true }));
  },
};

/** CommonJS has no `import.meta`. Each module finds the programs that it starts relative to its ES module. */
const MODULE_URLS = {
  name: 'module URLs',
  setup({ onLoad }) {
    onLoad({ filter: /\.js$/ }, ({ path }) => {
      const fromBundle = JSON.stringify(relative(resolve(OUT), path));
      const url = `require("node:url").pathToFileURL(require("node:path").join(__dirname, ${fromBundle})).href`;
      return { contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', () => url) };
    });
  },
};

/** The descriptions of operations, limits and metrics only generate the reference pages, and would add 50 kB. */
const NO_DESCRIPTIONS = {
  name: 'no descriptions',
  setup({ onLoad }) {
    onLoad({ filter: /\/protocol\/schema\/services\/[\w-]+\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8')
        .replace(/^ +description: (['"`]).*\1,\n/gm, '')
        .replace(/( limit\([^'"`\n]+), (['"`]).*\2\),$/gm, '$1),')
        .replace(/( (?:counter|gauge|limitedGauge|histogram)\(.*\]), (['"`]).*\2\),$/gm, '$1),'),
    }));
  },
};

/** The result is not minified: Node.js prints the source line of an uncaught error, and users step through it. */
async function bundle(entry, plugins) {
  const { outputFiles } = await build({
    entryPoints: [`${entry}.js`],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'cjs',
    target: 'node20',
    write: false,
    logLevel: 'warning',
    plugins,
  });
  return outputFiles[0].text;
}

/** If an application is bundled into an ES module, it has no `require` for built-in modules. */
function withPortableBuiltins(code) {
  return code.replace(/require\(("node:[\w/]+")\)/g, '(process.getBuiltinModule?.($1) ?? require($1))');
}

function write(path, text) {
  mkdirSync(dirname(join(OUT, path)), { recursive: true });
  writeFileSync(join(OUT, path), text);
}

rmSync(OUT, { recursive: true, force: true });
write('package.json', '{ "type": "commonjs" }\n');
write('index.js', withPortableBuiltins(await bundle(CLIENT, [NO_DESCRIPTIONS])));
write('testing.js', await bundle(TESTING, [SHARED_CLIENT, MODULE_URLS]));
// TypeScript treats a declaration file as CommonJS only below a package.json of that type.
for (const path of findDeclarations(`${TESTING}.d.ts`))
  write(join('types', relative('dist', path)), readFileSync(path));
