/** Tests that every relative link in the documentation of an installed package points to a file of that package. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const ROOT = projectRoot();
const DOC_DIRECTORIES = ['.github', 'configs', 'node', 'protocol', 'test', 'tui'];

const listFiles = (directory: string) => readdirSync(directory, { recursive: true, encoding: 'utf8' });

/** Returns the targets of a page's relative links, as paths from `root` without anchors. */
function findLinkTargets(root: string, page: string): string[] {
  const prose = readFileSync(join(root, page), 'utf8').replace(/^```.*?^```|`[^`\n]*`/gms, '');
  const links = prose.matchAll(/(?:\]\(|^\[[^\]]+\]: |(?:href|src)=")(?![a-z]+:)([^)#\s"]+)/gm);
  return [...links].map(([, path = '']) => join(dirname(page), path));
}

function findDeadLinks(root: string, files: readonly string[]): string[] {
  const isPackaged = (target: string) => files.some((file) => file === target || file.startsWith(join(target, '/')));
  return files
    .filter((file) => file.endsWith('.md'))
    .flatMap((page) =>
      findLinkTargets(root, page)
        .filter((target) => !isPackaged(target))
        .map((target) => `${page} -> ${target}`),
    );
}

describe('documentation links in installed packages', () => {
  let directory = '';

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-pages-'));
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it('all resolve in the concord package', () => {
    // Pack a copy with only the pages and their link targets, because `npm pack` in the repository would rebuild dist/.
    const { scripts: _, ...manifest } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
    const pages = DOC_DIRECTORIES.filter((name) => existsSync(join(ROOT, name)))
      .flatMap((name) => listFiles(join(ROOT, name)).map((path) => join(name, path)))
      .filter((path) => path.endsWith('.md'));
    const linked = new Set(['README.md', ...pages]);
    for (const path of linked) {
      if (!existsSync(join(ROOT, path))) continue;
      cpSync(join(ROOT, path), join(directory, path), { recursive: true });
      if (path.endsWith('.md')) for (const target of findLinkTargets(ROOT, path)) linked.add(target);
    }
    writeFileSync(join(directory, 'package.json'), JSON.stringify(manifest));
    const flags = ['--dry-run', '--json', '--offline', '--no-update-notifier'];
    const [packed] = JSON.parse(execFileSync('npm', ['pack', ...flags], { cwd: directory, encoding: 'utf8' }));
    const files = packed.files.map(({ path }: { path: string }) => path);
    expect(files).to.include('protocol/client/docs/queues.md');
    // The packages have no images.
    expect(findDeadLinks(directory, files)).to.deep.equal([
      'protocol/client/docs/bull-board.md -> protocol/client/docs/bull-board.png',
    ]);
  });

  it('all resolve in concord-client, which names the pages that only the concord package contains', () => {
    execFileSync(process.execPath, ['.ci/packages.mjs', directory], { cwd: ROOT });
    expect(findLinkTargets(directory, 'README.md')).to.include.members([
      'docs/queues.md',
      'docs/api.md',
      'example.mjs',
    ]);
    expect(findDeadLinks(directory, listFiles(directory))).to.deep.equal([]);
    expect(listFiles(directory).filter((file) => file.endsWith('.png'))).to.deep.equal([]);
    const readme = readFileSync(join(directory, 'README.md'), 'utf8');
    expect(readme).to.include('(`node/docs/security.md` in the `concord` package)');
    expect(readFileSync(join(directory, 'example.mjs'), 'utf8')).to.include("from 'concord-client';");
  });
});
