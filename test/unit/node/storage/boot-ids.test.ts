/** Tests how a node uses its boot IDs to distinguish an outdated copy of its data directory from the newest copy. */
import { expect } from 'chai';
import {
  BOOT_IDS_MAX,
  bootIdsAfterRollback,
  isOlderCopy,
  versionOfBootId,
  withNewBootId,
} from '../../../../node/storage/boot-ids.js';
import { seededRandom } from '../../../simulation/time.js';

const random = seededRandom(1);

/** Returns the boot IDs in a data directory after `count` more starts. */
function afterStarts(count: number, bootIds: readonly string[] = []): readonly string[] {
  return count === 0 ? bootIds : afterStarts(count - 1, withNewBootId(bootIds, random));
}

describe('boot IDs of a node', () => {
  const copied = afterStarts(3);
  const current = afterStarts(2, copied);
  const lastSeen = current.at(-1) ?? '';

  it('are numbered, and only the most recent are kept', () => {
    const many = afterStarts(BOOT_IDS_MAX + 5);
    expect(many).to.have.length(BOOT_IDS_MAX);
    expect(many[0]).to.match(/^6-[0-9a-f]{8}-4$/);
  });

  it('do not mark the newest copy of the data directory as outdated, however many starts a peer has missed', () => {
    expect(isOlderCopy(current, lastSeen)).to.equal(false);
    expect(isOlderCopy(afterStarts(1, current), lastSeen), 'started again').to.equal(false);
    expect(isOlderCopy(afterStarts(2 * BOOT_IDS_MAX, current), lastSeen), 'long forgotten').to.equal(false);
    expect(isOlderCopy(current, ''), 'no peer has seen a boot ID').to.equal(false);
  });

  it('reveal an outdated copy of the data, however often it was started in isolation', () => {
    for (const times of [1, 2, 3, 20])
      expect(isOlderCopy(afterStarts(times, copied), lastSeen), `${times}`).to.equal(true);
  });

  it('do not mark a data directory that was rebuilt from peers as outdated, even if a peer missed the rebuild', () => {
    const rebuilt = afterStarts(1, bootIdsAfterRollback(copied, random));
    expect(isOlderCopy(rebuilt, lastSeen)).to.equal(false);
    expect(
      isOlderCopy(afterStarts(1, current), rebuilt.at(-1) ?? ''),
      'the copy from before the rebuild is restored',
    ).to.equal(true);
  });

  it('encode the log entry format version that the node supports, which defaults to 2 for older releases', () => {
    expect([lastSeen, '7-12345678'].map(versionOfBootId)).to.deep.equal([4, 2]);
  });

  it('can restart from 1 without being marked as outdated, after a release without boot IDs has used the data directory', () => {
    expect(isOlderCopy(afterStarts(1), lastSeen)).to.equal(false);
  });

  it('reveal a second process that runs on a copy of a data directory that was started once', () => {
    const first = afterStarts(1);
    const twin = afterStarts(1, first).at(-1) ?? '';
    expect(isOlderCopy(first, twin, true)).to.equal(true);
  });
});
