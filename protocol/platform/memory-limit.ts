/**
 * Reads the memory limit of this process's cgroup. `process.constrainedMemory()` does not serve: libuv ignores the
 * limits of parent cgroups, such as a systemd slice, and takes the soft limit of cgroup v1 for a limit, although the
 * kernel does not enforce it.
 */
import { readFileSync } from 'node:fs';

const CGROUP_ROOT = '/sys/fs/cgroup';

/** Returns the lowest limit of the cgroup and its ancestors in bytes, or Infinity. `read` returns '' on an error. */
export function readMemoryLimit(read: (path: string) => string = readOrEmpty): number {
  const memberships = read('/proc/self/cgroup');
  // If both versions are mounted, the memory controller belongs to v1 if v1 lists it.
  const v1 = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(memberships)?.[1];
  const v2 = /^0::(.*)$/m.exec(memberships)?.[1];
  let texts: string[] = [];
  if (v1 !== undefined)
    texts = ancestorsOf(`${CGROUP_ROOT}/memory`, v1).flatMap((directory) => [
      read(`${directory}/memory.limit_in_bytes`),
      // This figure includes the ancestors that a container cannot see.
      /^hierarchical_memory_limit (\d+)$/m.exec(read(`${directory}/memory.stat`))?.[1] ?? '',
    ]);
  else if (v2 !== undefined)
    // Above `memory.high`, the kernel throttles a process so much that a node would miss its heartbeats.
    texts = ancestorsOf(CGROUP_ROOT, v2).flatMap((directory) => [
      read(`${directory}/memory.max`),
      read(`${directory}/memory.high`),
    ]);
  // For no limit, v2 has the text "max", and v1 a number close to 2^63.
  return Math.min(...texts.map(Number).filter((bytes) => bytes > 0 && Number.isSafeInteger(bytes)));
}

/** Includes `mount` itself, where a container can have its own cgroup although `path` is that on the host. */
function ancestorsOf(mount: string, path: string): string[] {
  const names = path.split('/').filter((name) => name !== '');
  return Array.from({ length: names.length + 1 }, (_, depth) => [mount, ...names.slice(0, depth)].join('/'));
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
