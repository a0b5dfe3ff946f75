import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { findFreeAddresses } from '../../../../tui/supervisor/ports.js';

describe('free addresses for a temporary cluster', () => {
  it('are not given to another process, even while no node listens on them', async () => {
    const [address = ''] = await findFreeAddresses(1);
    const fraction = (Number(address.split(':')[1]) - 20_000 + 0.5) / 12_000;
    const module = new URL('../../../../tui/supervisor/ports.js', import.meta.url);
    // The other process tries the same port first.
    const program = `
      const { findFreeAddresses } = await import('${module}');
      const { random } = Math;
      Math.random = () => ((Math.random = random), ${fraction});
      console.log(...(await findFreeAddresses(1)));`;
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program]);
    expect(stdout.trim())
      .to.match(/^127\.0\.0\.1:\d+$/)
      .and.not.equal(address);
  });
});
