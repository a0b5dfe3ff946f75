/** Tests the links, npm scripts, limits and defaults in all pages of the manual. UPDATE=1 rewrites the numbers. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { projectRoot } from '../../mutations/project-files.js';
import { withDeclaredValues } from '../../support/docs/declared-values.js';

const PROJECT_ROOT = projectRoot();
const readProjectFile = (path: string) => readFileSync(join(PROJECT_ROOT, path), 'utf8');
const withoutCodeBlocks = (text: string) => text.replace(/^ *```[\s\S]*?^ *```/gm, '');

const PAGE_PATHS = [
  'README.md',
  ...['.github', 'configs', 'node', 'protocol', 'test', 'tui'].flatMap((directory) =>
    readdirSync(join(PROJECT_ROOT, directory), { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.md'))
      .map((path) => join(directory, path)),
  ),
];

/** Returns the relative links of a page, with paths relative to the project root. */
function linksOf(page: string): { path: string; anchor: string | undefined }[] {
  const prose = withoutCodeBlocks(readProjectFile(page)).replace(/`[^`\n]*`/g, '');
  return [...prose.matchAll(/\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]*))?\)/g)].map(([, path, anchor]) => ({
    path: path ? join(dirname(page), path) : page,
    anchor,
  }));
}

/** Returns the anchors that GitHub derives from a page's headings. GitHub numbers repeated headings. */
function anchorsOf(page: string): string[] {
  const slugs = [...withoutCodeBlocks(readProjectFile(page)).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
  return slugs.map((slug, index) => {
    const repeats = slugs.slice(0, index).filter((earlier) => earlier === slug).length;
    return repeats === 0 ? slug : `${slug}-${repeats}`;
  });
}

describe('manual', () => {
  const { scripts, engines } = JSON.parse(readProjectFile('package.json'));

  for (const page of PAGE_PATHS) {
    it(`links from ${page} only to files and headings that exist`, () => {
      const broken = linksOf(page).filter(
        ({ path, anchor }) => !existsSync(join(PROJECT_ROOT, path)) || (anchor && !anchorsOf(path).includes(anchor)),
      );
      expect(broken.map(({ path, anchor = '' }) => `${path}#${anchor}`).join(' ')).to.equal('');
    });

    it(`mentions only existing npm scripts in ${page}`, () => {
      const mentioned = [...readProjectFile(page).matchAll(/npm run (?:-s )?([\w:]+)/g)].map(([, script]) => script);
      expect(Object.keys(scripts)).to.include.members(mentioned);
    });

    it(`prints the declared limits and defaults in ${page}`, () => {
      const updated = withDeclaredValues(readProjectFile(page));
      if (process.env['UPDATE'] === '1') writeFileSync(join(PROJECT_ROOT, page), updated);
      expect(readProjectFile(page), 'a number is outdated; run `npm run golden`').to.equal(updated);
    });
  }

  it('uses the newest entry and row versions in the recipe for a job option', () => {
    const versions = readProjectFile('node/docs/design/queues.md').match(/(?<=\{ since: )\d+/g);
    expect(versions?.map(Number)).to.deep.equal([NEWEST_ENTRY_VERSION, NEWEST_ENTRY_VERSION + 1]);
  });

  it('quotes only ratios of the benchmarks in the README', () => {
    const rows = [...readProjectFile('README.md').matchAll(/\| ([\d.]+) \| ([\d.]+) \| ([\d.]+) \|$/gm)];
    expect(rows).to.not.be.empty;
    for (const [, replicated, single, native] of rows)
      expect(readProjectFile('test/bench/README.md')).to.include(`| ${native} | ${single} | ${replicated} |`);
  });

  it('makes every page reachable from the README', () => {
    const reached = new Set(['README.md']);
    for (const page of reached) for (const { path } of linksOf(page)) if (PAGE_PATHS.includes(path)) reached.add(path);
    expect(PAGE_PATHS.filter((page) => !reached.has(page))).to.deep.equal([]);
  });

  it('keeps the README within 150 lines', () => {
    expect(readProjectFile('README.md').trimEnd().split('\n')).to.have.lengthOf.at.most(150);
  });

  it('names the Node.js versions that package.json accepts', () => {
    const versions = [...engines.node.matchAll(/(\d+\.\d+)\.0/g)].map((match) => match[1]);
    expect(versions).to.have.lengthOf(2);
    for (const version of versions) expect(readProjectFile('README.md')).to.include(version);
  });

  it('mentions the npm scripts for simulation, mutation tests, golden files and the release suites', () => {
    const all = PAGE_PATHS.map(readProjectFile).join();
    for (const script of ['simulate', 'mutations', 'golden', 'test:release'])
      expect(all).to.include(`npm run ${script}`);
  });
});
