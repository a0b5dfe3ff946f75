import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { compile } from '../../../../../node/process/runtime/code-cache.js';
import { heapFlags } from '../../../../../tui/supervisor/node-process.js';
import { projectRoot } from '../../../../mutations/project-files.js';

const PROBE_PATH = fileURLToPath(new URL('../../../../support/processes/code-cache-probe.js', import.meta.url));

describe('V8 code cache for bundles', () => {
  const directory = mkdtempSync(join(tmpdir(), 'concord-compiled-'));
  const global = globalThis as { output?: unknown };

  const writeBundle = (name: string, text: string): string => {
    const path = join(directory, name);
    writeFileSync(path, text);
    return path;
  };

  // Defines the global in advance, so that Mocha does not report it as a leak.
  before(() => Object.defineProperty(global, 'output', { writable: true, configurable: true }));

  after(() => {
    delete global.output;
    rmSync(directory, { recursive: true });
  });

  // esbuild escapes other characters in strings, but not in regular expressions, which would then match wrongly.
  it("finds only ASCII in the node's bundle, which it decodes as Latin-1", () => {
    const bundle = readFileSync(new URL('../../../../../node/program.bundle.js', import.meta.url), 'utf8');
    expect(bundle.match(/\P{ASCII}.{0,60}/gu)).to.equal(null);
  });

  it('runs a bundle with its own URL and a working `require`', () => {
    const path = writeBundle(
      'a.js',
      "(function (require, here) { globalThis.output = [here.url, require('node:path').sep]; })",
    );
    compile(path).run();
    expect(global.output).to.deep.equal([pathToFileURL(path).href, '/']);
  });

  it("uses the saved code cache only if the bundle's source is unchanged", () => {
    const path = writeBundle('b.js', '(function () { globalThis.output = 1; })');
    const first = compile(path);
    expect(first.isCacheAccepted).to.equal(false);
    first.saveCache();
    expect(compile(path).isCacheAccepted).to.equal(true);

    // The new source has the same length as the old source.
    writeBundle('b.js', '(function () { globalThis.output = 2; })');
    const changed = compile(path);
    expect(changed.isCacheAccepted).to.equal(false);
    changed.run();
    expect(global.output).to.equal(2);
  });

  const OTHER_RUNTIMES: readonly (readonly [label: string, owner: object, property: string, value: string])[] = [
    ['Node.js version', process, 'version', 'v20.0.0'],
    ['V8 version', process.versions, 'v8', '11.3.244.8-node.1'],
    ['platform', process, 'platform', 'sunos'],
    ['architecture', process, 'arch', 's390x'],
    ['build of Node.js', process, 'execPath', fileURLToPath(import.meta.url)],
  ];
  for (const [label, owner, property, value] of OTHER_RUNTIMES)
    it(`ignores a code cache that was written by another ${label}`, () => {
      const path = writeBundle(`${property}.js`, '(function () {})');
      const original = Object.getOwnPropertyDescriptor(owner, property) ?? {};
      Object.defineProperty(owner, property, { ...original, value });
      try {
        compile(path).saveCache();
      } finally {
        Object.defineProperty(owner, property, original);
      }
      expect(compile(path).isCacheAccepted).to.equal(false);
    });

  it('ignores a code cache that is truncated or has a flipped bit', () => {
    const path = writeBundle('corrupt.js', '(function () {})');
    compile(path).saveCache();
    const intact = readFileSync(`${path}.compiled`);
    for (let at = 0; at < intact.length; at += 7) {
      const flipped = Buffer.from(intact);
      flipped.writeUInt8(intact.readUInt8(at) ^ 1, at);
      for (const corrupt of [flipped, intact.subarray(0, at)]) {
        writeFileSync(`${path}.compiled`, corrupt);
        expect(compile(path).isCacheAccepted, `byte ${at}`).to.equal(false);
      }
    }
  });

  it('ignores a code cache that was written with other V8 flags', () => {
    const args = [...heapFlags(null), '--no-use-ic', PROBE_PATH];
    expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).to.equal('false\n');
  });

  it("accepts the node bundle's code cache with the V8 flags of both a manual and a supervised start", () => {
    const root = projectRoot();
    const manualFlags = /exec node (.*) "\$0"/
      .exec(readFileSync(join(root, 'dist/node/main.js'), 'utf8'))?.[1]
      ?.split(' ');
    for (const options of [manualFlags ?? [], heapFlags(null)]) {
      const args = [...options, PROBE_PATH];
      expect(execFileSync(process.execPath, args, { encoding: 'utf8' }), options.join(' ')).to.equal('true\n');
    }
  });
});
