/** Tests that the lock file installs from any registry, and without warnings. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

interface LockedPackage {
  readonly engines?: { readonly node?: string };
  readonly optional?: boolean;
  readonly deprecated?: string;
  readonly resolved?: string;
}

const { satisfies }: { satisfies(version: string, range: string): boolean } = createRequire(import.meta.url)('semver');
const { packages }: { packages: Record<string, LockedPackage> } = JSON.parse(
  readFileSync(join(projectRoot(), 'package-lock.json'), 'utf8'),
);

function findPackages(matches: (locked: LockedPackage) => boolean): string[] {
  return Object.entries(packages)
    .filter(([, locked]) => matches(locked))
    .map(([path]) => path);
}

describe('package-lock.json', () => {
  it('has only packages that accept the oldest supported Node.js version', () => {
    const [oldest = ''] = /\d+\.\d+\.\d+/.exec(packages['']?.engines?.node ?? '') ?? [];
    const rejectsOldest = ({ engines, optional }: LockedPackage) =>
      !optional && !satisfies(oldest, engines?.node ?? '*');
    expect(findPackages(rejectsOldest)).to.deep.equal([]);
  });

  it('has no deprecated package', () => {
    expect(findPackages(({ deprecated }) => deprecated !== undefined)).to.deep.equal([]);
  });

  it('names no registry', () => {
    expect(findPackages(({ resolved }) => resolved !== undefined)).to.deep.equal([]);
  });
});
