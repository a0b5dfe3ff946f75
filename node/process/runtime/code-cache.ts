/** Loads the node's bundle with the V8 code cache from the build, because compiling would dominate startup time. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { limitHeapGrowth } from './heap.js';

// V8 flags must be set before compiling, because the code cache depends on them.
limitHeapGrowth();
// A lone command runs about a thousand functions once or twice each. V8 would wait for 400 or more calls of each before
// its first optimizing compiler runs. With 100, a node needs about a tenth less CPU time for its first 3,000 commands.
setFlagsFromString('--invocation-count-for-maglev=100 --minimum-invocations-after-ic-update=100');

export interface CompiledBundle {
  readonly isCacheAccepted: boolean;
  run(): void;
  /** Saves the code that V8 has compiled so far to the cache file, for the next start. */
  saveCache(): void;
}

/** The function that a bundle evaluates to. `meta` replaces the `import.meta` of an ES module. */
type BundleFunction = (require: NodeJS.Require, meta: Pick<ImportMeta, 'url' | 'resolve'>) => void;

const CHECKSUM_BYTES = 4;

/** Loads a bundle, using its V8 code cache if valid. The cache file holds the cache key, a CRC-32 and the code. */
export function compile(path: string): CompiledBundle {
  const cachePath = `${path}.compiled`;
  const program = readFileSync(path);
  const key = cacheKey(program);
  // A bundle is ASCII, so it can be decoded as latin1, which is fastest.
  const script = new Script(program.toString('latin1'), { filename: path, cachedData: readCache(cachePath, key) });
  const require = createRequire(path);
  const meta = { url: pathToFileURL(path).href, resolve: (name: string) => pathToFileURL(require.resolve(name)).href };
  return {
    isCacheAccepted: script.cachedDataRejected === false,
    run: () => (script.runInThisContext() as BundleFunction)(require, meta),
    saveCache() {
      // The program may have changed the V8 flags. Restore the startup flags, which the next start will use.
      limitHeapGrowth();
      const code = script.createCachedData();
      writeFileSync(cachePath, Buffer.concat([key, checksumOf(code), code]));
    },
  };
}

/**
 * V8 checks only its own upstream version, its flags and the length of the source. It accepts a cache from another
 * Node.js release or build with the same V8 version, and the process then dies of SIGSEGV. The size of the executable
 * distinguishes builds of one release, such as the official one and that of a Linux distribution.
 */
function cacheKey(program: Buffer): Buffer {
  const { version, versions, platform, arch, execPath } = process;
  const executableBytes = statSync(execPath, { throwIfNoEntry: false })?.size;
  return Buffer.from(`${[version, versions.v8, platform, arch, executableBytes, crc32(program)].join(' ')}\n`);
}

/** Returns the cached code, or undefined if the file is missing, has another key or is corrupt. */
function readCache(path: string, key: Buffer): Buffer | undefined {
  let file: Buffer;
  try {
    file = readFileSync(path);
  } catch {
    return undefined;
  }
  if (!file.subarray(0, key.length).equals(key)) return undefined;
  const checksum = file.subarray(key.length, key.length + CHECKSUM_BYTES);
  const code = file.subarray(key.length + CHECKSUM_BYTES);
  // Release builds of V8 do not verify their own checksum, and would run corrupt bytecode.
  return checksum.equals(checksumOf(code)) ? code : undefined;
}

function checksumOf(code: Buffer): Buffer {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(code));
  return checksum;
}
