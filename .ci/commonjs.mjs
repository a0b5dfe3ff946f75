// Builds dist/cjs: the library, its adapters and its test clusters as CommonJS, for Jest and for TypeScript projects
// that emit `require`. The package concord-client is made of the same files.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { build } from 'esbuild';
import { ADAPTER_MODULES, SHARED_MODULES } from './adapters.mjs';

const OUT = 'dist/cjs';
const CLIENT = 'dist/protocol/client/index';
const ADAPTER_DIRECTORY = 'dist/protocol/client/adapters';
const TESTING = 'dist/tui/testing';

/** Makes test clusters use the library in index.js, so that a process has one copy of it. */
const SHARED_CLIENT = {
  name: 'shared client',
  setup({ onResolve }) {
    onResolve({ filter: /\/protocol\/client\/index\.js$/ }, () => ({ path: './index.js', external: true }));
  },
};

/** The hidden property of index.js that holds the library's functions, classes and constants that the adapters use. */
const INTERNALS = "Symbol.for('concord.internals')";
/** The compiler writes each import and re-export on one line. */
const NAMED_IMPORT = /^(?:import|export) \{(.*)\} from '(\..*)';$/gm;

const isAdapterFile = (path) => path.startsWith(resolve(ADAPTER_DIRECTORY) + sep);

/** Maps each name that an adapter imports from the rest of the library to the path of its module. */
function findInternals() {
  const internals = new Map();
  const files = new Set(ADAPTER_MODULES.map((name) => resolve(ADAPTER_DIRECTORY, `${name}.js`)));
  for (const file of files)
    for (const [, list, from] of readFileSync(file, 'utf8').matchAll(NAMED_IMPORT)) {
      const path = resolve(dirname(file), from);
      if (isAdapterFile(path)) files.add(path);
      else
        for (const name of list.replace(/ as \w+/g, '').match(/\w+/g) ?? []) {
          if ((internals.get(name) ?? path) !== path)
            throw new Error(`adapters import ${name} from both ${path} and ${internals.get(name)}: rename one`);
          internals.set(name, path);
        }
    }
  return internals;
}

const internals = findInternals();
const internalNames = [...internals.keys()].join(', ');

/** Adds the hidden property to index.js. */
const EXPOSED_INTERNALS = {
  name: 'exposed internals',
  setup({ onLoad }) {
    onLoad({ filter: /\/protocol\/client\/index\.js$/ }, ({ path }) => ({
      contents: [
        readFileSync(path, 'utf8'),
        ...[...internals].map(([name, from]) => `import { ${name} as $${name} } from ${JSON.stringify(from)};`),
        `const internals = { ${internalNames.replace(/\w+/g, (name) => `${name}: $${name}`)} };`,
        `Object.defineProperty(module.exports, ${INTERNALS}, { value: internals });`,
      ].join('\n'),
    }));
  },
};

/** Makes the adapters share SHARED_MODULES, and take the rest of the library from index.js instead of copying it. */
const SHARED_BY_ADAPTERS = {
  name: 'shared by adapters',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^\./, namespace: 'internals' }, ({ path }) => ({ path, external: true }));
    onResolve({ filter: /^\./ }, ({ path, resolveDir, kind }) => {
      if (kind === 'entry-point') return undefined;
      if (SHARED_MODULES.includes(basename(path, '.js'))) return { path: `./${basename(path)}`, external: true };
      return isAdapterFile(join(resolveDir, path)) ? undefined : { path: 'index.js', namespace: 'internals' };
    });
    onLoad({ filter: /.*/, namespace: 'internals' }, () => ({
      contents: `export const { ${internalNames} } = require('../index.js')[${INTERNALS}];`,
    }));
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

/** The result is not minified: Node.js prints the source line of an uncaught error, and users step through it. */
async function bundle(entry, plugins) {
  const { outputFiles } = await build({
    entryPoints: [`${entry}.js`],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    // library-version.js then uses `__filename`.
    define: { 'import.meta.url': 'undefined' },
    write: false,
    logLevel: 'warning',
    plugins,
  });
  return outputFiles[0].text;
}

/** If an application is bundled into an ES module, it has no `require` for built-in modules. */
function withPortableBuiltins(code) {
  return code.replace(/require\(("node:[\w/]+")\)/g, 'process.getBuiltinModule($1)');
}

function write(path, text) {
  mkdirSync(dirname(join(OUT, path)), { recursive: true });
  writeFileSync(join(OUT, path), text);
}

rmSync(OUT, { recursive: true, force: true });
write('package.json', '{ "type": "commonjs" }\n');
write('index.js', withPortableBuiltins(await bundle(CLIENT, [EXPOSED_INTERNALS])));
write('testing.js', await bundle(TESTING, [SHARED_CLIENT, MODULE_URLS]));
for (const name of ADAPTER_MODULES)
  write(
    `adapters/${name}.js`,
    withPortableBuiltins(await bundle(`${ADAPTER_DIRECTORY}/${name}`, [SHARED_BY_ADAPTERS])),
  );
