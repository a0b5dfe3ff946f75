/** By the names of its starts a node tells an older copy of its data folder from the newest one. */
import { expect } from 'chai';
import { isOlderCopy, STARTS_MAX, startsOfRefilled, versionOfStart, withNewStart } from '../../node/storage/starts.js';
import { seededRandom } from '../simulation/time.js';

const random = seededRandom(1);

/** The starts that a folder knows after `count` more of them. */
function started(count: number, starts: readonly string[] = []): readonly string[] {
  return count === 0 ? starts : started(count - 1, withNewStart(starts, random));
}

describe('the starts of a node', () => {
  const copied = started(3);
  const now = started(2, copied);
  const met = now.at(-1) ?? '';

  it('are numbered, and the last ones are remembered', () => {
    const many = started(STARTS_MAX + 5);
    expect(many).to.have.length(STARTS_MAX);
    expect(many[0]).to.match(/^6-[0-9a-f]{8}-4$/);
  });

  it('tell nothing against the newest copy, whoever was away for how many starts', () => {
    expect(isOlderCopy(now, met)).to.equal(false);
    expect(isOlderCopy(started(1, now), met), 'started again').to.equal(false);
    expect(isOlderCopy(started(2 * STARTS_MAX, now), met), 'long forgotten').to.equal(false);
    expect(isOlderCopy(now, ''), 'it has met nobody').to.equal(false);
  });

  it('give an older copy away, however often it was started alone', () => {
    for (const times of [1, 2, 3, 20]) expect(isOlderCopy(started(times, copied), met), `${times}`).to.equal(true);
  });

  it('tell nothing against a copy that has been refilled, whoever meets it only then', () => {
    const refilled = started(1, startsOfRefilled(copied, random));
    expect(isOlderCopy(refilled, met)).to.equal(false);
    expect(isOlderCopy(started(1, now), refilled.at(-1) ?? ''), 'the one before, put back after all').to.equal(true);
  });

  it('say which entries the node understands, unless its release said nothing of that', () => {
    expect([met, '7-12345678'].map(versionOfStart)).to.deep.equal([4, 2]);
  });

  it('begin anew where a release that counted none has used the folder', () => {
    expect(isOlderCopy(started(1), met)).to.equal(false);
  });

  it('give a process away that runs on a copy of a folder that was started once', () => {
    const first = started(1);
    const twin = started(1, first).at(-1) ?? '';
    expect(isOlderCopy(first, twin, true)).to.equal(true);
  });
});
