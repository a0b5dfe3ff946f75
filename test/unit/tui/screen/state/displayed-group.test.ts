/** Tests which Raft group the TUI displays, live and in a recording. */
import { expect } from 'chai';
import { buildRecording } from '../../../../../tui/screen/recording/recording.js';
import { groupTitle } from '../../../../../tui/screen/state/selectors.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const follow = (group: string, subject: string) => ({ kind: 'follow', followed: { group, subject } }) as const;

describe('the displayed Raft group', () => {
  it('is that of the default queue before the first data command', () => {
    expect(groupTitle(healthyScreen().state)).to.equal('s0 (queue default)');
  });

  it("is the last command's group, unless a group is pinned", () => {
    const state = { ...healthyScreen().state, followed: { group: 'c', subject: 'files' } };
    expect(groupTitle(state)).to.equal('c (files)');
    expect(groupTitle({ ...state, view: { use: 'auto', focus: 's0' } })).to.equal('s0 (queue default)');
  });

  it('is the group that was followed at the time that a recording shows', () => {
    const recording = buildRecording('demo', [
      { at: 1000, wall: 0, action: follow('c', 'locks') },
      { at: 10_000, wall: 0, action: { kind: 'tick' } },
      { at: 20_000, wall: 0, action: follow('s1', 'queue jobs') },
    ]);
    expect(groupTitle(recording.stateAt(15_000))).to.equal('c (locks)');
    expect(groupTitle(recording.stateAt(20_000))).to.equal('s1 (queue jobs)');
  });
});
