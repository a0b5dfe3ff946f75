/** Runs nodes as if they were in a container with a memory limit. */

/** Returns the Node.js flags for a limit of `bytes`. V8 would size its heap like this from a real limit. */
export function memoryLimitFlags(bytes: number): string[] {
  const preload = `${import.meta.resolve('./substitute-cgroup.js')}?bytes=${bytes}`;
  const mib = bytes / 2 ** 20;
  const semiSpace = Math.min(Math.max(4, Math.floor(mib / 128)), 32);
  return [`--max-old-space-size=${Math.floor(mib / 2)}`, `--max-semi-space-size=${semiSpace}`, '--import', preload];
}
