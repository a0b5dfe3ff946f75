/** Tests the links, npm scripts, limits and defaults in all pages of the manual. UPDATE=1 rewrites the numbers. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { unreleasedEntryVersion } from '../../operations/released-schema.js';
import { canRun, itIf } from '../../support/conditional-tests.js';
import { withDeclaredValues } from '../../support/docs/declared-values.js';

const PROJECT_ROOT = projectRoot();
const readProjectFile = (path: string) => readFileSync(join(PROJECT_ROOT, path), 'utf8');
const withoutCodeBlocks = (text: string) => text.replace(/^ *```[\s\S]*?^ *```/gm, '');
const isInHistory = (commit: string) =>
  canRun('git', '-C', PROJECT_ROOT, 'merge-base', '--is-ancestor', commit, 'HEAD');
const FIRST_RELEASE_COMMIT = 'b0681a1';

const BENCHMARK_PAGE = 'node/docs/benchmarks.md';
const CITED_COMMIT = /(?<=\bcommits?\s+`?)[0-9a-f]{7,40}\b/gi;
const PROJECT_PATHS = ['.github', 'configs', 'node', 'protocol', 'test', 'tui'].flatMap((directory) =>
  readdirSync(join(PROJECT_ROOT, directory), { recursive: true, encoding: 'utf8' }).map((path) =>
    join(directory, path),
  ),
);
const PAGE_PATHS = ['README.md', ...PROJECT_PATHS.filter((path) => path.endsWith('.md'))];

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

/** Returns the rows of the table whose first column has the title `firstColumn`, with their cells by column title. */
function readTable(page: string, firstColumn: string): Record<string, string>[] {
  const blocks = readProjectFile(page).split('\n\n');
  return parseTable(blocks.find((block) => block.startsWith(`| ${firstColumn} |`)) ?? '');
}

function parseTable(table: string): Record<string, string>[] {
  const [titles = [], _rule, ...rows] = table.split('\n').map((line) => line.slice(2, -2).split(' | '));
  return rows.map((cells) => Object.fromEntries(cells.map((cell, index) => [titles[index], cell])));
}

/** False without Git, in a shallow clone, and in a copy of the sources inside another repository. */
function hasCompleteHistory(): boolean {
  return isInHistory(FIRST_RELEASE_COMMIT);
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

  for (const marker of ['<!-- shards -->', '<!--shards-->', '<!-- =shards-->', '<!--\nshards -->', '<!--=\nshards-->'])
    it(`rejects the malformed marker ${JSON.stringify(marker)}, whose number would not be checked`, () => {
      expect(() => withDeclaredValues(`Up to 7${marker} shards.`)).to.throw(marker);
    });

  it('names only source files, and functions in them, that exist', () => {
    const pages = PAGE_PATHS.map((page) => withoutCodeBlocks(readProjectFile(page))).join('\n');
    const references = [...pages.matchAll(/(?:`([#\w]+)\(\)` in )?`([\w/-]+\.tsx?)`/g)];
    const defines = (path: string, name: string) => new RegExp(`[ ]${name}[(<]`).test(readProjectFile(path));
    const broken = references.filter(
      ([, name, file]) =>
        !PROJECT_PATHS.some((path) => `/${path}`.endsWith(`/${file}`) && (!name || defines(path, name))),
    );
    expect(references).to.have.length.above(20);
    expect(broken.map(([text]) => text)).to.deep.equal([]);
  });

  it('uses the unreleased entry and row versions in its recipes', () => {
    const versionsIn = (page: string) =>
      readProjectFile(page)
        .match(/(?<=\bsince: )\d+/g)
        ?.map(Number);
    const version = unreleasedEntryVersion();
    expect(versionsIn('.github/CONTRIBUTING.md')).to.deep.equal([version]);
    expect(versionsIn('node/docs/design/queues.md')).to.deep.equal([version, version + 1]);
  });

  it("quotes the benchmark page's results for each load in the README", () => {
    const tables = readProjectFile(BENCHMARK_PAGE).split('\n\n');
    const measured = tables.filter((block) => block.startsWith('| ')).flatMap(parseTable);
    const quoted = readTable('README.md', 'Load');
    expect(quoted).to.have.lengthOf.within(1, 6);
    for (const row of quoted) {
      // The README appends the unit in parentheses.
      const title = row['Load']?.replace(/ \(.*\)$/, '');
      const sources = measured.filter((other) => Object.values(other)[0] === title);
      const figures = sources.map((source) => [
        source['BullMQ on Concord'] ?? source['Concord'],
        source['BullMQ on Redis, majority'] ?? source['etcd'],
      ]);
      expect(figures, title).to.deep.include(Object.values(row).slice(1));
    }
  });

  it('names the release of the benchmarks in the README', () => {
    const [release] = /release \d+\.\d+\.\d+/.exec(readProjectFile(BENCHMARK_PAGE)) ?? expect.fail('no release');
    expect(readProjectFile('README.md')).to.include(release);
  });

  it('states the release and the machine of the benchmarks once, and a command for each table', () => {
    const sections = readProjectFile(BENCHMARK_PAGE).split(/^#+ /m);
    const results = sections.filter((section) => /^\|.*\| \d/m.test(section));
    expect(results).to.not.be.empty;
    expect(sections[1]).to.match(/release \d+\.\d+\.\d+.*commit `[0-9a-f]+`.* \d+ cores/s);
    for (const section of results) expect(section).to.match(/^.*\n\n```\n(npm|node|concord) /);
  });

  itIf({ 'the Git history': hasCompleteHistory() }, 'cites only commits that are released or in the history', () => {
    const releases = readProjectFile('test/released/README.md');
    const cited = PAGE_PATHS.flatMap((page) => readProjectFile(page).match(CITED_COMMIT) ?? []);
    const isKnown = (commit: string) => releases.includes(`| \`${commit}\` |`) || isInHistory(commit);
    expect(cited).to.not.be.empty;
    expect([...new Set(cited)].filter((commit) => !isKnown(commit))).to.deep.equal([]);
  });

  it('makes every page reachable from the README', () => {
    const reached = new Set(['README.md']);
    for (const page of reached) for (const { path } of linksOf(page)) if (PAGE_PATHS.includes(path)) reached.add(path);
    expect(PAGE_PATHS.filter((page) => !reached.has(page))).to.deep.equal([]);
  });

  it('keeps the README within 150 lines', () => {
    expect(readProjectFile('README.md').trimEnd().split('\n')).to.have.lengthOf.at.most(150);
  });

  it('names the Node.js version that package.json requires', () => {
    const [, version] = /^>=(\d+\.\d+)\.0$/.exec(engines.node) ?? [];
    expect(readProjectFile('README.md')).to.include(`Node.js ${version} or newer`);
  });

  it('mentions the npm scripts for simulation, mutation tests, golden files and the release suites', () => {
    const all = PAGE_PATHS.map(readProjectFile).join();
    for (const script of ['simulate', 'mutations', 'golden', 'test:release'])
      expect(all).to.include(`npm run ${script}`);
  });
});
