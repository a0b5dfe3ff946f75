import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

describe('the build', () => {
  it('records each script that has no source file, so that the next build does not take it for stale', () => {
    const root = projectRoot();
    const hasSource = (path: string) => ['ts', 'tsx'].some((type) => existsSync(join(root, path.replace(/js$/, type))));
    const generated = readdirSync(join(root, 'dist'), { encoding: 'utf8', recursive: true })
      .filter((path) => /^(node|protocol|tui)\/.*\.js$/.test(path) && !hasSource(path))
      .map((path) => join('dist', path));
    expect(generated).to.not.be.empty;
    expect(JSON.parse(readFileSync(join(root, 'dist/.built'), 'utf8'))).to.include.members(generated);
  });
});
