/** Tests how a node uses its boot IDs to distinguish an outdated copy of its data directory from the newest copy. */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import {
  BOOT_IDS_MAX,
  bootIdsAfterRollback,
  isOlderCopy,
  versionOfBootId,
  withNewBootId,
} from '../../../../node/storage/boot-ids.js';
import { seededRandom } from '../../../simulation/environment/time.js';

const random = seededRandom(1);

/** Returns the boot IDs in a data directory after `count` more starts. */
function bootIdsAfterStarts(count: number, bootIds: readonly string[] = []): readonly string[] {
  return count === 0 ? bootIds : bootIdsAfterStarts(count - 1, withNewBootId(bootIds, random));
}

describe('boot IDs of a node', () => {
  const copiedBootIds = bootIdsAfterStarts(3);
  const currentBootIds = bootIdsAfterStarts(2, copiedBootIds);
  const lastSeenBootId = currentBootIds.at(-1) ?? '';

  it('are numbered, and only the most recent are kept', () => {
    const many = bootIdsAfterStarts(BOOT_IDS_MAX + 5);
    expect(many).to.have.length(BOOT_IDS_MAX);
    expect(many[0]).to.match(new RegExp(`^6-[0-9a-f]{8}-${NEWEST_ENTRY_VERSION}$`));
  });

  it('do not mark the newest copy of the data directory as outdated, however many starts a peer has missed', () => {
    expect(isOlderCopy(currentBootIds, lastSeenBootId)).to.equal(false);
    expect(isOlderCopy(bootIdsAfterStarts(1, currentBootIds), lastSeenBootId), 'started again').to.equal(false);
    expect(
      isOlderCopy(bootIdsAfterStarts(2 * BOOT_IDS_MAX, currentBootIds), lastSeenBootId),
      'long forgotten',
    ).to.equal(false);
    expect(isOlderCopy(currentBootIds, ''), 'no peer has seen a boot ID').to.equal(false);
  });

  it('identify an old copy of the data directory as outdated, however often that copy was started in isolation', () => {
    for (const times of [1, 2, 3, 20])
      expect(isOlderCopy(bootIdsAfterStarts(times, copiedBootIds), lastSeenBootId), `${times}`).to.equal(true);
  });

  it('do not mark a data directory that was rebuilt from peers as outdated, even if a peer missed the rebuild', () => {
    const rebuilt = bootIdsAfterStarts(1, bootIdsAfterRollback(copiedBootIds, random));
    expect(isOlderCopy(rebuilt, lastSeenBootId)).to.equal(false);
    expect(
      isOlderCopy(bootIdsAfterStarts(1, currentBootIds), rebuilt.at(-1) ?? ''),
      'the copy from before the rebuild is restored',
    ).to.equal(true);
  });

  it('encode the log entry format version that the node supports, which defaults to 2 for older releases', () => {
    expect([lastSeenBootId, '7-12345678'].map(versionOfBootId)).to.deep.equal([NEWEST_ENTRY_VERSION, 2]);
  });

  it('are not treated as outdated if they restart from 1 because an older release has used the data directory', () => {
    expect(isOlderCopy(bootIdsAfterStarts(1), lastSeenBootId)).to.equal(false);
  });

  it('detect a second node process that runs on a copy of the data directory made after its first start', () => {
    const first = bootIdsAfterStarts(1);
    const twin = bootIdsAfterStarts(1, first).at(-1) ?? '';
    expect(isOlderCopy(first, twin, true)).to.equal(true);
  });
});
