/** A program in one file, with what V8 made of it when it was built: compiling would be the longest part of a node's start. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { limitHeapGrowth } from './heap.js';
import { disableOptimizer } from './optimizing.js';

// What runs a thousand times a second is compiled after seconds and not minutes: the V8 of Node 20 waits three times as long by itself.
// Later ones compile sooner, and complain about the option. Said before anything is compiled, since what is kept holds for the same options.
if (process.versions.node.startsWith('20.')) setFlagsFromString('--interrupt-budget=20000');
limitHeapGrowth();
disableOptimizer();

export interface CompiledBundle {
  /** V8 took what was kept. */
  readonly taken: boolean;
  run(): void;
  /** Keeps what V8 has compiled by now for the next start. */
  keep(): void;
}

/** What a bundle evaluates to (.ci/bundle.mjs). `here` is what `import.meta` is to a module. */
type BundleFunction = (require: NodeJS.Require, meta: Pick<ImportMeta, 'url' | 'resolve'>) => void;

const CHECKSUM_BYTES = 4;

/**
 * Loads a bundle, with its V8 code cache if that is valid for this process. The cache file holds the cache key, the
 * CRC-32 of the code, and the code. Without a valid cache, the bundle is compiled from source.
 */
export function compile(path: string): CompiledBundle {
  const cachePath = `${path}.compiled`;
  const program = readFileSync(path);
  const key = cacheKey(program);
  // A bundle is ASCII, which is read fastest so.
  const script = new Script(program.toString('latin1'), { filename: path, cachedData: readCache(cachePath, key) });
  const require = createRequire(path);
  const meta = { url: pathToFileURL(path).href, resolve: (name: string) => pathToFileURL(require.resolve(name)).href };
  return {
    taken: script.cachedDataRejected === false,
    run: () => (script.runInThisContext() as BundleFunction)(require, meta),
    keep() {
      // The program may have said otherwise by now, and the next start begins with these options.
      limitHeapGrowth();
      disableOptimizer();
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
