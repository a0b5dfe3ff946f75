/** Tests reading the memory limit from the files of cgroup v1 and v2. */
import { expect } from 'chai';
import { readMemoryLimit } from '../../../../protocol/platform/memory-limit.js';

const V1_UNLIMITED = '9223372036854771712\n';

/** The keys of `files` are relative to /sys/fs/cgroup. */
function limitOf(memberships: string, files: Readonly<Record<string, string>>): number {
  return readMemoryLimit((path) =>
    path === '/proc/self/cgroup' ? memberships : (files[path.replace('/sys/fs/cgroup/', '')] ?? ''),
  );
}

describe('memory limit of the cgroup', () => {
  it('is infinite without cgroups, and if no cgroup has a limit', () => {
    expect(limitOf('', {})).to.equal(Infinity);
    expect(limitOf('0::/a\n', { 'a/memory.max': 'max\n', 'a/memory.high': 'max\n' })).to.equal(Infinity);
    expect(limitOf('4:memory:/a\n', { 'memory/a/memory.limit_in_bytes': V1_UNLIMITED })).to.equal(Infinity);
  });

  it('is the lower of memory.max and memory.high in a v2 container', () => {
    expect(limitOf('0::/\n', { 'memory.max': '400\n', 'memory.high': 'max\n' })).to.equal(400);
    expect(limitOf('0::/\n', { 'memory.max': '400\n', 'memory.high': '300\n' })).to.equal(300);
  });

  it('is the lowest limit of any ancestor', () => {
    const v2 = { 'a.slice/b/c/memory.max': '900\n', 'a.slice/b/memory.max': 'max\n', 'a.slice/memory.max': '400\n' };
    expect(limitOf('0::/a.slice/b/c\n', v2)).to.equal(400);
    const v1 = { 'memory/a/b/memory.limit_in_bytes': V1_UNLIMITED, 'memory/a/memory.limit_in_bytes': '400\n' };
    expect(limitOf('5:cpu:/\n4:blkio,memory:/a/b\n0::/\n', v1)).to.equal(400);
  });

  it("is found in a v1 container that sees its cgroup's path on the host", () => {
    expect(limitOf('4:memory:/docker/1f\n', { 'memory/memory.limit_in_bytes': '400\n' })).to.equal(400);
  });

  it('includes a v1 ancestor that the container cannot see', () => {
    const stat = 'cache 1\nhierarchical_memory_limit 400\nhierarchical_memsw_limit 800\n';
    expect(limitOf('4:memory:/\n', { 'memory/memory.stat': stat })).to.equal(400);
  });

  it('ignores the soft limit of v1', () => {
    expect(limitOf('4:memory:/\n', { 'memory/memory.soft_limit_in_bytes': '400\n' })).to.equal(Infinity);
  });
});
