/**
 * Tests the cases in which `concord drill` exits before running a drill. example.full.test.ts runs two drills, and
 * `npm run drills` runs all bundled drills.
 */
import { spawn } from 'node:child_process';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { resolveConfigFile } from '../../tui/supervisor/locate.js';

const CLI_PROGRAM = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const DRILL_DIRECTORY = join(dirname(resolveConfigFile(null)), 'drills');

/** Runs `concord` and returns its exit code and stdout. */
async function runCli(args: readonly string[]): Promise<{ code: unknown; text: string }> {
  const child = spawn(process.execPath, [CLI_PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const chunks: Buffer[] = [];
  child.stdout.on('data', (chunk) => chunks.push(chunk));
  const code = await new Promise((resolve) => child.on('close', resolve));
  return { code, text: `${Buffer.concat(chunks)}` };
}

describe('concord drill', function () {
  this.timeout(90_000);

  it('exits with code 2 before running a drill if the JUnit report cannot be written', async () => {
    const file = join(tmpdir(), 'no-such-folder', 'drills.xml');
    const { code, text } = await runCli([
      'drill',
      join(DRILL_DIRECTORY, 'leader-killed.yaml'),
      '--json',
      '--junit',
      file,
    ]);
    expect(code).to.equal(2);
    expect(text.trim().split('\n'), 'no verdict').to.have.length(1);
    expect(JSON.parse(text).error.message).to.include(`cannot write ${file}`);
  });
});
