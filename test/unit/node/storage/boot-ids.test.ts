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

  it('accept the newest copy of the data, however many starts a peer has missed', () => {
    expect(isOlderCopy(current, lastSeen)).to.equal(false);
    expect(isOlderCopy(afterStarts(1, current), lastSeen), 'started again').to.equal(false);
    expect(isOlderCopy(afterStarts(2 * BOOT_IDS_MAX, current), lastSeen), 'long forgotten').to.equal(false);
    expect(isOlderCopy(current, ''), 'no peer has seen a boot ID').to.equal(false);
  });

  it('reveal an outdated copy of the data, however often it was started in isolation', () => {
    for (const times of [1, 2, 3, 20])
      expect(isOlderCopy(afterStarts(times, copied), lastSeen), `${times}`).to.equal(true);
  });

  it('accept a copy that was rebuilt from peers, even if a peer last saw the node before the rebuild', () => {
    const rebuilt = afterStarts(1, bootIdsAfterRollback(copied, random));
    expect(isOlderCopy(rebuilt, lastSeen)).to.equal(false);
    expect(
      isOlderCopy(afterStarts(1, current), rebuilt.at(-1) ?? ''),
      'the copy from before the rebuild is restored',
    ).to.equal(true);
  });

  it('encode the entry version that the node supports, with version 2 for older releases', () => {
    expect([lastSeen, '7-12345678'].map(versionOfBootId)).to.deep.equal([4, 2]);
  });

  it('accept a restarted numbering after a release without boot IDs has used the data directory', () => {
    expect(isOlderCopy(afterStarts(1), lastSeen)).to.equal(false);
  });

  it('reveal a second process that runs on a copy of a data directory that was started once', () => {
    const first = afterStarts(1);
    const twin = afterStarts(1, first).at(-1) ?? '';
    expect(isOlderCopy(first, twin, true)).to.equal(true);
  });
});
