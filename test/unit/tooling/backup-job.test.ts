/** Runs the script of the Helm chart's backup job, with shell functions in place of `concord` and `sync`. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { CHART_PATH } from '../../kubernetes/chart-files.js';
import { describeIf, LINUX } from '../../support/conditional-tests.js';

const OLD_BACKUP = 'c.20200101T000000Z.backup';
/** The fourth argument of `concord --secret-file FILE backup FILE` is the backup. */
const COMPLETE_BACKUP = 'concord() { [ "$2" = --verify ] || touch "$4"; }';
const INCOMPLETE_BACKUP = 'concord() { touch "$4.$$.incomplete"; return 1; }';

const failingSync = (cause: string) => `sync() { echo "sync: error syncing '.': ${cause}" >&2; return 1; }`;

describeIf(LINUX, "the Helm chart's backup job", () => {
  let volume: string;

  beforeEach(() => {
    volume = mkdtempSync(join(tmpdir(), 'backup-job-'));
    writeFileSync(join(volume, OLD_BACKUP), '');
  });

  afterEach(() => rmSync(volume, { recursive: true }));

  /** Runs the job of the release `c`, which keeps one backup. Returns its exit code. */
  function runJob(...functions: readonly string[]): number | null {
    const template = readFileSync(join(CHART_PATH, 'templates/backup.yaml'), 'utf8');
    const script = (/cd \/backups\n(.*?)\n +env:/s.exec(template)?.[1] ?? '')
      .replaceAll('{{ $name }}', 'c')
      .replace('{{ add1 .Values.backup.keep }}', '2');
    return spawnSync('sh', ['-ec', [...functions, script].join('\n')], { cwd: volume }).status;
  }

  it('rotates the backups on a volume that does not support syncing a directory', () => {
    expect(runJob(COMPLETE_BACKUP, failingSync('Invalid argument'))).to.equal(0);
    expect(readdirSync(volume)).to.have.length(1).and.not.include(OLD_BACKUP);
  });

  it('fails and keeps the older backups if the sync ends with an I/O error', () => {
    expect(runJob(COMPLETE_BACKUP, failingSync('Input/output error'))).to.equal(1);
    expect(readdirSync(volume)).to.include(OLD_BACKUP);
  });

  it('keeps the older backups and only the last incomplete one after repeated failures', () => {
    expect([1, 2, 3].map(() => runJob(INCOMPLETE_BACKUP))).to.deep.equal([1, 1, 1]);
    expect(readdirSync(volume)).to.deep.equal([OLD_BACKUP, 'c.unverified']);
    expect(readdirSync(join(volume, 'c.unverified'))).to.have.length(1);
  });
});
