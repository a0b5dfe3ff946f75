import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { renderUnit } from '../../../../../node/process/setup/systemd-unit.js';
import { heapFlags } from '../../../../../tui/supervisor/node-process.js';

describe("V8 flags of a node's startup", () => {
  // On Node.js 24 and later, code that becomes hot while TurboFan is disabled stays in a slower tier for good.
  it('leave the optimizing compiler enabled, and are all known to this version of Node.js', () => {
    const loader = new URL('../../../../../node/process/runtime/code-cache.js', import.meta.url).href;
    const script = `import(${JSON.stringify(loader)}).then(() => console.log(%IsTurbofanEnabled()))`;
    const args = [...heapFlags(null), '--allow-natives-syntax', '-e', script];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env: {} });
    expect({ stdout, stderr }).to.deep.equal({ stdout: 'true\n', stderr: '' });
  });

  it('are the same under systemd as in a local cluster, so that the code cache is valid for both', () => {
    const unit = renderUnit({ program: ['/node', '/main.js'], user: 'concord', writableDirectories: ['/data'] });
    expect(unit).to.include(`ExecStart=/node ${heapFlags(null).join(' ')} /main.js `);
  });
});
