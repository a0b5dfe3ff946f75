/** Tests that CI runs every test file, and that the workflows call only scripts that exist. */
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, relative } from 'node:path';
import { expect } from 'chai';
import { compiledPathOf, projectRoot } from '../../mutations/project-files.js';

const { lookupFiles } = createRequire(import.meta.url)('mocha/lib/cli/lookup-files.js') as {
  lookupFiles(pattern: string, extensions: string[], recursive: boolean): string[];
};
const root = projectRoot();
const read = (path: string) => readFileSync(join(root, path), 'utf8');
const { scripts } = JSON.parse(read('package.json')) as { readonly scripts: Readonly<Record<string, string>> };

/** Returns the files that mocha finds for the quoted patterns of an npm script. */
function filesOf(script: string): string[] {
  const [included = [], ignored = []] = (scripts[script] ?? '')
    .split('--ignore')
    .map((part) =>
      [...part.matchAll(/'(.+?)'/g)].flatMap(([, glob = '']) => lookupFiles(join(root, glob), ['js'], false)),
    );
  return included.filter((path) => !ignored.includes(path)).map((path) => relative(root, path));
}

describe('the test tiers', () => {
  const testFiles = readdirSync(join(root, 'test'), { encoding: 'utf8', recursive: true })
    .filter((path) => /\.test\.tsx?$/.test(path))
    .map((path) => compiledPathOf(join('test', path)));
  const isFull = (path: string) => path.endsWith('.full.test.js');

  it('run each .full.test file once in `npm run test:full`', () => {
    const stages = scripts['test:full']?.match(/test:full:\w+/g) ?? [];
    expect(stages.flatMap(filesOf).sort()).to.deep.equal(testFiles.filter(isFull).sort());
  });

  it('run each other test file once in `npm test`', () => {
    expect(filesOf('test').sort()).to.deep.equal(testFiles.filter((path) => !isFull(path)).sort());
  });
});

describe('the GitHub workflows', () => {
  it('call only existing npm scripts', () => {
    const files = [
      '.ci/run',
      ...readdirSync(join(root, '.github/workflows')).map((name) => `.github/workflows/${name}`),
    ];
    const called = files.flatMap((path) => [...read(path).matchAll(/npm run ([\w:]+)/g)].map(([, name]) => name));
    expect(called).to.include.members(['test:full', 'test:release']);
    expect(Object.keys(scripts)).to.include.members(called);
  });
});
