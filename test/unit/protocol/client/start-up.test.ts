/** Tests what the library and the CLI load at their start, which every short-lived script pays for. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';

const LIST_MODULES = 'data:text/javascript,process.on("exit", () => console.log(process.moduleLoadList.join()))';

describe('the start of a process', function () {
  this.timeout(30_000);

  for (const [name, program] of [
    ['the library', 'protocol/client/index.js'],
    ['the CLI', 'tui/main.js'],
  ])
    it(`loads no HTTP module of Node.js for ${name}`, () => {
      const path = fileURLToPath(new URL(`../../../../${program}`, import.meta.url));
      const output = execFileSync(process.execPath, ['--import', LIST_MODULES, path, '--version'], {
        encoding: 'utf8',
      });
      const modules = output.split(',');
      expect(modules).to.include('NativeModule net');
      expect(modules.filter((module) => /^NativeModule .*(undici|http2?$)/.test(module))).to.deep.equal([]);
    });
});
