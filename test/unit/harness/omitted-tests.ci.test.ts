/** Tests that a run of mocha reports the tests that it left out. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const TEST_FILE = `
  import { describeIf, itIf } from '${new URL('../../support/conditional-tests.js', import.meta.url)}';
  describe('a suite', () => {
    itIf({ water: true }, 'swims', () => {});
    itIf({ wings: false, air: true, fuel: false }, 'flies', () => {});
    describeIf({ snow: false }, 'in winter', () => it('skis', () => {}));
  });`;

describe('a run of mocha', () => {
  for (const mode of ['--parallel', '--no-parallel'])
    it(`lists each test that it left out, with the missing requirements (${mode})`, () => {
      const project = mkdtempSync(join(tmpdir(), 'concord-mocha-'));
      const file = join(project, 'example.test.mjs');
      writeFileSync(file, TEST_FILE);
      const { status, stdout } = spawnSync(process.execPath, ['node_modules/mocha/bin/mocha.js', mode, file], {
        cwd: projectRoot(),
        env: { ...process.env, MOCHA_WORKER_ID: undefined },
        encoding: 'utf8',
      });
      rmSync(project, { recursive: true });
      expect(status, stdout).to.equal(0);
      expect(stdout)
        .to.include('1 passing')
        .and.to.include('2 left out\n    needs snow: a suite in winter\n    needs wings and fuel: a suite flies\n');
    });
});
