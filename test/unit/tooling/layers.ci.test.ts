/** Tests the check of imports that `npm run lint` runs, and that the manual describes the same layers. */
import { spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const root = projectRoot();
const { LAYERS } = (await import(join(root, '.ci/layers.mjs'))) as { LAYERS: Record<string, string[]> };

/** The importing directory, and the imported directory or built-in module. */
type Import = readonly [from: string, to: string];

const IMPORT_FORMS: readonly ((specifier: string) => string)[] = [
  (specifier) => `import { a } from '${specifier}';`,
  (specifier) => `import type { A } from '${specifier}';`,
  (specifier) => `import {\n  a,\n  type B,\n} from '${specifier}';`,
  (specifier) => `import '${specifier}';`,
  (specifier) => `export { a } from '${specifier}';`,
  (specifier) => `export * as a from "${specifier}";`,
  (specifier) => `const a = await import('${specifier}');`,
  (specifier) => `const a = await import(\n  // A reason.\n  \`${specifier}\`\n);`,
  (specifier) => `type A = import('${specifier}').A;`,
  (specifier) => `const a = require('${specifier}');`,
];

/** Returns the layers of a directory, each as the directories of its modules. */
const layersOf = (parent: string) =>
  (LAYERS[parent] ?? []).map((layer) => layer.split(' ').map((child) => join(parent, child === '*' ? '' : child)));

/** Returns a directory that may contain files: `directory` itself, or one of its modules. */
function leafOf(directory: string): string {
  const modules = layersOf(directory).flat();
  return modules.length === 0 || modules.includes(directory) ? directory : leafOf(modules.at(-1) as string);
}

const specifierOf = ([from, to]: Import) =>
  to.startsWith('node:') ? to : `./${relative(from, join(to, 'target.js'))}`;

/** Runs the check on a project in which each import appears in every form. */
function check(imports: readonly Import[]): { status: number | null; lines: string[] } {
  const cwd = mkdtempSync(join(tmpdir(), 'concord-layers-'));
  try {
    for (const directory of layersOf('.').flat()) mkdirSync(join(cwd, directory));
    for (const planted of imports) {
      const file = join(cwd, planted[0], 'planted.tsx');
      mkdirSync(dirname(file), { recursive: true });
      appendFileSync(file, IMPORT_FORMS.map((form) => `${form(specifierOf(planted))}\n`).join(''));
    }
    const options = { cwd, encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY } as const;
    const { status, stderr } = spawnSync(process.execPath, [join(root, '.ci/check-layers.mjs')], options);
    return { status, lines: stderr.split('\n').slice(0, -2) };
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

function expectRejected(imports: readonly Import[]): void {
  const { status, lines } = check(imports);
  const expected = imports.flatMap((planted) =>
    IMPORT_FORMS.map(() => `${planted[0]}/planted.tsx: cannot import ${specifierOf(planted)}`),
  );
  expect(lines.map((line) => line.split(': ', 2).join(': ')).sort()).to.deep.equal(expected.sort());
  expect(status).to.equal(1);
}

/** Returns an import from each module of each layer to each other module of the layer that is `offset` layers lower. */
function importsAcross(offset: number): Import[] {
  return Object.keys(LAYERS)
    .map(layersOf)
    .flatMap((layers) =>
      layers.flatMap((layer, index) =>
        layer.flatMap((from) => (layers[index + offset] ?? []).map((to): Import => [leafOf(from), leafOf(to)])),
      ),
    )
    .filter(([from, to]) => from !== to);
}

describe('the check of layers', () => {
  const modules = [...new Set(Object.keys(LAYERS).flatMap((parent) => layersOf(parent).flat().map(leafOf)))];

  it('runs in `npm run lint`', () => {
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    expect(scripts.lint).to.include('node .ci/check-layers.mjs &&');
  });

  it('lists only directories that exist', () => {
    expect(modules).to.include.members(['tui/screen/browser', 'protocol/client/adapters']);
    expect(modules.filter((module) => !existsSync(join(root, module)))).to.deep.equal([]);
  });

  it('accepts imports from the next lower layer', () => {
    // Transactions have a stricter rule.
    const imports = importsAcross(1).filter(([from]) => from !== 'node/services/transactions');
    expect(check(imports)).to.deep.equal({ status: 0, lines: [] });
  });

  it('rejects imports from the next higher layer, and from another module of the same layer', () => {
    expectRejected([...importsAcross(-1), ...importsAcross(0)]);
  });

  it('rejects imports of the tests, and of the other program, in every directory', () => {
    expectRejected(
      [...modules, 'protocol/client/adapters/bullmq/preload'].flatMap((from) =>
        ['test/support', from.startsWith('node') ? 'tui/platform' : 'node/raft'].map((to): Import => [from, to]),
      ),
    );
  });

  it('rejects files and sockets in deterministic code, and any outside import in the Raft core', () => {
    const deterministic = modules.filter((module) =>
      /^node\/(state-machine|services|engine|replication\/shards)/.test(module),
    );
    expectRejected([
      ...deterministic.flatMap((from) => ['node:fs', 'node:fs/promises', 'node:net'].map((to): Import => [from, to])),
      ['node/raft', 'node:crypto'],
      ['node/raft', 'protocol/util'],
    ]);
  });

  it('places transactions above the cache and the queues, and below the BullMQ commands', () => {
    const [transactions, queues] = ['node/services/transactions', 'node/services/queues'];
    const allowed: Import[] = [
      [`${queues}/bullmq`, transactions],
      [transactions, `${queues}/extensions`],
      [transactions, 'node/services/cache'],
    ];
    expect(check(allowed)).to.deep.equal({ status: 0, lines: [] });
    expectRejected([
      [transactions, `${queues}/bullmq`],
      [transactions, 'node/services/locks'],
      [`${queues}/extensions`, transactions],
    ]);
  });

  it('rejects a directory that has no layer', () => {
    const lines = ['tui/screen/new/planted.tsx: tui/screen/new has no layer'];
    expect(check([['tui/screen/new', 'protocol']])).to.deep.equal({ status: 1, lines });
  });
});

describe('the layers in the manual', () => {
  /** Reads the table that begins with `header`. If its rows are numbered, the rows of one number are one layer. */
  function readLayers(page: string, header: string, column: number): string[] {
    const text = readFileSync(join(root, page), 'utf8');
    const rows = (text.slice(text.indexOf(header)).split('\n\n')[0] as string).split('\n').slice(2);
    const layers: Set<string>[] = [];
    for (const cells of rows.map((row) => row.split('|').slice(1))) {
      const index = Number(cells[0]) > 0 ? Number(cells[0]) - 1 : layers.length;
      const names = [...(cells[column] as string).matchAll(/`([\w-]+)(\/|\.ts)`/g)];
      const children = names.map(([, name, ending]) => (ending === '/' ? (name as string) : '*'));
      layers[index] = new Set([...(layers[index] ?? []), ...children]);
    }
    return layers.map((layer) => [...layer].join(' '));
  }

  it('are those of node/, protocol/ and tui/ on the architecture page', () => {
    expect(readLayers('node/README.md', '| Layer | Module |', 1)).to.deep.equal(LAYERS['node']);
    for (const directory of ['node/process', 'node/replication', 'protocol', 'tui'])
      expect(readLayers('node/README.md', `| Module in \`${directory}/\``, 0)).to.deep.equal(LAYERS[directory]);
  });

  it('are those of the queue service on its design page', () => {
    const layers = readLayers('node/docs/design/queues.md', '| Layer | Directories |', 1);
    expect(layers.reverse()).to.deep.equal(LAYERS['node/services/queues']);
  });
});
