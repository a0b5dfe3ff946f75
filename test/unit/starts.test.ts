/** By the names of its starts a node tells an older copy of its data folder from the newest one. */
import { expect } from 'chai';
import {
  BOOT_IDS_MAX,
  bootIdsAfterRollback,
  isOlderCopy,
  versionOfBootId,
  withNewBootId,
} from '../../node/storage/starts.js';
import { seededRandom } from '../simulation/time.js';

const random = seededRandom(1);

/** The starts that a folder knows after `count` more of them. */
function started(count: number, starts: readonly string[] = []): readonly string[] {
  return count === 0 ? starts : started(count - 1, withNewBootId(starts, random));
}

describe('boot IDs of a node', () => {
  const copied = started(3);
  const now = started(2, copied);
  const met = now.at(-1) ?? '';

  it('are numbered, and only the most recent are kept', () => {
    const many = started(BOOT_IDS_MAX + 5);
    expect(many).to.have.length(BOOT_IDS_MAX);
    expect(many[0]).to.match(/^6-[0-9a-f]{8}-4$/);
  });

  it('accept the newest copy of the data, however many starts a peer has missed', () => {
    expect(isOlderCopy(now, met)).to.equal(false);
    expect(isOlderCopy(started(1, now), met), 'started again').to.equal(false);
    expect(isOlderCopy(started(2 * BOOT_IDS_MAX, now), met), 'long forgotten').to.equal(false);
    expect(isOlderCopy(now, ''), 'no peer has seen a boot ID').to.equal(false);
  });

  it('reveal an outdated copy of the data, however often it was started in isolation', () => {
    for (const times of [1, 2, 3, 20]) expect(isOlderCopy(started(times, copied), met), `${times}`).to.equal(true);
  });

  it('accept a copy that was rebuilt from peers, even if a peer last saw the node before the rebuild', () => {
    const refilled = started(1, bootIdsAfterRollback(copied, random));
    expect(isOlderCopy(refilled, met)).to.equal(false);
    expect(
      isOlderCopy(started(1, now), refilled.at(-1) ?? ''),
      'the copy from before the rebuild is restored',
    ).to.equal(true);
  });

  it('encode the entry version that the node supports, with version 2 for older releases', () => {
    expect([met, '7-12345678'].map(versionOfBootId)).to.deep.equal([4, 2]);
  });

  it('accept a restarted numbering after a release without boot IDs has used the data directory', () => {
    expect(isOlderCopy(started(1), met)).to.equal(false);
  });

  it('reveal a second process that runs on a copy of a data directory that was started once', () => {
    const first = started(1);
    const twin = started(1, first).at(-1) ?? '';
    expect(isOlderCopy(first, twin, true)).to.equal(true);
  });
});
