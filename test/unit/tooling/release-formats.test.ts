/** Ties the stored formats to the package's version, so that no build writes new formats under a released version. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { ROWS_VERSION } from '../../../node/engine/tables/row-store.js';
import { FORMAT_VERSION as GRACE_PERIODS_VERSION } from '../../../node/files/grace-periods-file.js';
import { packHeaderLength } from '../../../node/files/pack.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { FORMAT_VERSION as CHECKPOINT_VERSION } from '../../../node/storage/checkpoint-metadata.js';
import { FORMAT_VERSION as IDENTITY_VERSION } from '../../../node/storage/identity.js';
import { FORMAT_VERSION as SEGMENT_VERSION } from '../../../node/storage/segment.js';
import { STORE_FORMAT_VERSION } from '../../../node/storage/store-format.js';
import { FORMAT_VERSION as BACKUP_VERSION } from '../../../protocol/backup/backup-format.js';
import { FORMAT_VERSION as RECORDING_VERSION } from '../../../tui/screen/recording/recording-file.js';
import { listReleasedSchemas, readSchema } from '../../operations/released-schema.js';
import { listRecordedReleases } from '../../replay/fixture.js';

const CURRENT_FORMATS = {
  entries: NEWEST_ENTRY_VERSION,
  rows: ROWS_VERSION.newest,
  identity: IDENTITY_VERSION,
  segments: SEGMENT_VERSION,
  store: STORE_FORMAT_VERSION,
  checkpoints: CHECKPOINT_VERSION,
  packs: Number([...'123456789'].findLast((digit) => packHeaderLength(Buffer.from(`CPK${digit}\0\0\0\0`)) > 0)),
  gracePeriods: GRACE_PERIODS_VERSION,
  backups: BACKUP_VERSION,
  recordings: RECORDING_VERSION,
};
type FormatName = keyof typeof CURRENT_FORMATS;

/** Update both constants at a release, and at no other time. */
const LATEST_RELEASE = '0.10.0';
const RELEASED_FORMATS: Record<FormatName, number> = {
  entries: 10,
  rows: 11,
  identity: 4,
  segments: 2,
  store: 1,
  checkpoints: 1,
  packs: 2,
  gracePeriods: 1,
  backups: 1,
  recordings: 1,
};

const compareVersions = (a: string, b: string) => a.localeCompare(b, 'en', { numeric: true });
const currentRelease = (): string => JSON.parse(readFileSync('package.json', 'utf8')).version;
const withoutPatch = (version: string) => version.split('.', 2).join('.');

describe('the stored formats', () => {
  it('are compared with the latest release that has a golden replay', () => {
    expect(listRecordedReleases().at(-1)).to.equal(LATEST_RELEASE);
    expect(compareVersions(currentRelease(), LATEST_RELEASE), 'the version in package.json').to.be.at.least(0);
  });

  it("include the record of the latest release's operations", () => {
    expect(listReleasedSchemas()).to.include(LATEST_RELEASE);
    expect(readSchema(LATEST_RELEASE).version).to.equal(RELEASED_FORMATS.entries);
  });

  it("advance by at most one version, and only if the package's minor version is newer than the latest release", () => {
    const allowedStep = compareVersions(withoutPatch(currentRelease()), withoutPatch(LATEST_RELEASE)) > 0 ? 1 : 0;
    for (const [name, released] of Object.entries(RELEASED_FORMATS))
      expect(CURRENT_FORMATS[name as FormatName], `${name} in ${currentRelease()}`).to.be.within(
        released,
        released + allowedStep,
      );
  });
});
