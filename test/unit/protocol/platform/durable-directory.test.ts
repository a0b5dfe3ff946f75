/** Tests that the supervisor's files survive a power failure: directory entries are synced, not only file contents. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createDirectory } from '../../../../protocol/platform/durable-directory.js';
import { LocalNodeRegistry } from '../../../../tui/supervisor/node-registry.js';
import { itIf, LINUX } from '../../../support/conditional-tests.js';

describe('durable directory entries', () => {
  const { openSync, fsyncSync, renameSync } = fs;
  let home: string;
  let calls: string[];

  beforeEach(() => {
    home = fs.mkdtempSync(join(tmpdir(), 'durable-'));
    calls = [];
    const paths = new Map<number, string>();
    const relativePath = (path: string) => path.slice(home.length + 1) || '.';
    Object.assign(fs, {
      openSync: (path: string, flags: string, mode?: number) => {
        const fd = openSync(path, flags, mode);
        paths.set(fd, relativePath(path));
        return fd;
      },
      fsyncSync: (fd: number) => {
        calls.push(`sync ${paths.get(fd)}`);
        fsyncSync(fd);
      },
      renameSync: (from: string, to: string) => {
        calls.push(`rename ${relativePath(to)}`);
        renameSync(from, to);
      },
    });
    syncBuiltinESMExports();
  });

  afterEach(() => {
    Object.assign(fs, { openSync, fsyncSync, renameSync });
    syncBuiltinESMExports();
    fs.rmSync(home, { recursive: true });
  });

  it('syncs the parent of every directory that it creates', () => {
    createDirectory(join(home, 'some', 'data', 'n1'));
    expect(calls.sort()).to.deep.equal(['sync .', 'sync some', 'sync some/data']);
    createDirectory(join(home, 'some'));
    expect(calls, 'an existing directory needs no sync').to.have.length(3);
  });

  itIf(LINUX, 'throws ENOENT if the file system does not allow creating the directory', () => {
    expect(() => createDirectory('/proc/no-such/data')).to.throw('ENOENT');
  });

  it('syncs the file and its directory before a node counts as removed', () => {
    const known = new LocalNodeRegistry(home, 'test', [{ id: 'n1', address: '127.0.0.1:1' }]);
    known.markRemoved('n1');
    expect(calls).to.deep.equal(['sync cluster.json.draft', 'rename cluster.json', 'sync .']);
  });
});
