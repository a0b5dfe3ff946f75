/** Tests that a recording reproduces the TUI's state at any moment, from memory and from a file. */
import { setTimeout as sleep } from 'node:timers/promises';
import { gunzipSync, gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { buildRecording, type Recording } from '../../../../../tui/screen/recording/recording.js';
import { decodeRecording, encodeRecording } from '../../../../../tui/screen/recording/recording-file.js';
import { displayedState, timeAfterStep } from '../../../../../tui/screen/rewind.js';
import { pickRecordedState, type ScreenState } from '../../../../../tui/screen/state/screen-state.js';
import { downEvent, groupState, leaderState, okReply, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { type HeadlessScreen, healthyScreen } from '../../../../support/tui/headless-screen.js';

/**
 * Records 25 seconds in which n1 is killed, n2 becomes leader and the user reads a key. Returns the screen state at
 * each step.
 */
function recordFailover(): { screen: HeadlessScreen; displayed: Map<number, ScreenState> } {
  const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);
  const displayed = new Map<number, ScreenState>();
  const advance = (ms: number) => {
    displayed.set(screen.clock.now(), screen.state);
    screen.advance(ms);
    displayed.set(screen.clock.now(), screen.state);
  };
  for (let second = 0; second < 12; second++) advance(1000);
  screen.setProcesses(['n1', 'killed'], ['n2'], ['n3']).observe(downEvent('n1', 'ECONNRESET'));
  advance(340);
  screen.observe(
    statusEvent('n2', {
      c: leaderState('n2', { term: 4, since_ms: 10 }),
      s0: leaderState('n2', { term: 8, since_ms: 10 }),
    }),
    statusEvent('n3', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }),
  );
  advance(700);
  const id = screen.state.nextId;
  const readReply = okReply('read photo', Buffer.from([0, 255, 27]));
  for (const change of [
    { do: 'queued', id, line: 'read photo' },
    { do: 'started', id },
    { do: 'replied', id, reply: readReply },
  ] as const)
    screen.store.dispatch({ kind: 'output', change });
  for (let second = 0; second < 12; second++) advance(1000);
  return { screen, displayed };
}

function expectSameStates(recording: Recording, displayed: ReadonlyMap<number, ScreenState>): void {
  for (const [at, state] of displayed)
    expect(pickRecordedState(recording.stateAt(at)), `at ${at}`).to.deep.equal(pickRecordedState(state));
}

describe('TUI recording', () => {
  it('reproduces the screen state at every moment, also after compression', async () => {
    const { screen, displayed } = recordFailover();
    expectSameStates(screen.recording, displayed);
    while (screen.recording.chapters.slice(0, -1).some(({ compressed }) => compressed === null)) await sleep(1);
    expect(screen.recording.chapters).to.have.length.above(2);
    expectSameStates(screen.recording, displayed);
  });

  it('reproduces the screen state after saving to a file, reloading and saving again', () => {
    const { screen, displayed } = recordFailover();
    screen.recording.opensAt = 9000;
    const copy = decodeRecording(encodeRecording(screen.recording), 'a.recording');
    expectSameStates(copy, displayed);
    expect(copy.opensAt).to.equal(9000);
    const updates = [...screen.recording.actions()];
    expect([...decodeRecording(encodeRecording(copy), 'b.recording').actions()]).to.deep.equal(updates);
    expectSameStates(buildRecording('demo', updates), new Map([...displayed].slice(1)));
  });

  it('reports whether a file is truncated, corrupt, of a newer format or not a recording', () => {
    const bytes = encodeRecording(recordFailover().screen.recording);
    const text = gunzipSync(bytes).toString();
    const loadError = (file: Buffer) => {
      try {
        decodeRecording(file, 'x');
        return 'nothing';
      } catch (error) {
        return (error as Error).message;
      }
    };
    expect(loadError(bytes)).to.equal('nothing');
    for (const length of [40, 200, bytes.length >> 1, bytes.length - 1])
      expect(loadError(bytes.subarray(0, length)), `${length} bytes`).to.match(/^x is truncated: /);
    const lines = text.split('\n');
    expect(loadError(gzipSync(lines.slice(0, 9).join('\n'))), 'whole lines').to.match(/^x is truncated: /);
    expect(loadError(Buffer.from(text))).to.equal('x is not a Concord recording');
    expect(loadError(Buffer.alloc(0))).to.equal('x is not a Concord recording');
    expect(loadError(gzipSync('some log\n'))).to.equal('x is not a Concord recording');
    expect(loadError(gzipSync(text.replace('{"recording":1', '{"recording":2')))).to.match(
      /^x uses recording format version 2/,
    );
    expect(loadError(gzipSync(text.replace('{"at":', '{"at":,')))).to.equal('x is corrupt');
    expect(loadError(gzipSync(text.replace('"known":{', '"known":{"nodes":7,"known":{'))), 'other braces').to.equal(
      'x is corrupt',
    );
    expect(loadError(gzipSync(text.replaceAll('"output":[', '"output":7,"x":[')))).to.equal('x is corrupt');
    const corrupted = Buffer.from(bytes);
    corrupted.fill(0x55, 300, 340);
    expect(loadError(corrupted)).to.match(/^x is (?:corrupt|truncated)/);
  });

  it('ignores events of an unknown kind', () => {
    const { recording } = recordFailover().screen;
    const text = gunzipSync(encodeRecording(recording)).toString();
    const extended = text.replace(/^\[(\d+),(\d+),.*$/m, '[$1,$2,{"kind":"weather","rain":true}]\n$&');
    expect(extended).to.include('weather');
    const copy = decodeRecording(gzipSync(extended), 'x');
    expect(pickRecordedState(copy.stateAt(copy.endTime))).to.deep.equal(
      pickRecordedState(recording.stateAt(copy.endTime)),
    );
  });

  it('logs no duplicate fault event when it replays a file from release 0.2.0, which worded faults differently', () => {
    const faults = [{ fault: 'slow', peer: 'n1', way: null, ms: 200, percent: null }] as const;
    const screen = healthyScreen().observe({ kind: 'status', node: 'n2', whole: false, state: { faults } });
    for (let second = 0; second < 8; second++) screen.advance(1000);
    const text = gunzipSync(encodeRecording(screen.recording)).toString();
    const released = text.replaceAll('"faults":"n2 adds 200 ms delay to n1"', '"faults":"n2 slow by 200 ms to n1"');
    expect(released).not.to.equal(text);
    const copy = decodeRecording(gzipSync(released), 'x');
    expect(copy.stateAt(copy.endTime).feed).to.deep.equal(screen.state.feed);
  });

  it('keeps only about the last ten minutes', () => {
    const screen = healthyScreen();
    for (let second = 0; second < 700; second++) screen.advance(1000);
    const { startTime, endTime } = screen.recording;
    expect(endTime - startTime).to.be.within(600_000, 620_000);
    expect(buildRecording('demo', screen.recording.actions()).startTime).to.equal(startTime);
  });

  it('stores ten minutes of a busy cluster in less than 20 MB', async () => {
    const screen = healthyScreen();
    const groups = ['c', ...Array.from({ length: 32 }, (_, shard) => `s${shard}`)];
    const commits = groups.map(() => 1000);
    let seed = 1;
    const random = (below: number) => {
      seed = (seed * 48_271) % 2_147_483_647;
      return seed % below;
    };
    for (let push = 0; push < 200; push++) {
      for (const node of ['n1', 'n2', 'n3']) {
        const updates = groups.map((id, nth) => {
          const commit = (commits[nth] ?? 0) + random(9);
          commits[nth] = commit;
          const leader = `n${1 + (nth % 3)}`;
          const state = { commit, applied: commit, last: commit + random(5), since_ms: 1000 * push };
          return [id, node === leader ? leaderState(node, state) : groupState({ ...state, leader })] as const;
        });
        screen.observe({
          kind: 'status',
          node,
          whole: false,
          state: { served: random(1e9), groups: Object.fromEntries(updates) },
        });
      }
      screen.clock.advance(100);
      if (push % 10 === 0) screen.store.dispatch({ kind: 'tick' });
    }
    const finishedChapters = screen.recording.chapters.slice(0, -1);
    while (finishedChapters.some(({ compressed }) => compressed === null)) await sleep(1);
    const seconds = finishedChapters.length * 5;
    const bytes = finishedChapters.reduce((sum, chapter) => sum + chapter.bytes, 0);
    expect((600 / seconds) * bytes).to.be.below(20 << 20);
  });

  it('steps through history by logged event, by time interval and by status update', () => {
    const { screen } = recordFailover();
    const { recording, state } = screen;
    const killed = state.feed.find(({ text }) => text.startsWith('n1 was killed'))?.at ?? 0;
    expect(timeAfterStep(state, recording, state.now, 'event', -1)).to.equal(killed);
    expect(timeAfterStep(state, recording, killed, 'event', 1), 'no later one').to.equal(killed);
    expect(timeAfterStep(state, recording, killed, 100, 1)).to.equal(killed + 100);
    expect(timeAfterStep(state, recording, killed, 'update', 1), 'n2 reported that it is the leader').to.equal(
      killed + 340,
    );
    expect(timeAfterStep(state, recording, killed, 'end', -1)).to.equal(recording.startTime);
    expect(timeAfterStep(state, recording, recording.startTime, 10_000, -1)).to.equal(recording.startTime);
    expect(timeAfterStep(state, recording, killed, 'end', 1)).to.equal(state.now);
  });

  it('shows a past state during rewind, together with the output of commands typed since', () => {
    const { screen } = recordFailover();
    screen.store.dispatch({ kind: 'stand', at: 2000 });
    screen.store.dispatch({ kind: 'output', change: { do: 'note', text: 'typed since', tone: 'plain' } });
    const displayed = displayedState(screen.state, screen.recording);
    expect(displayed.output.map((entry) => (entry.form === 'note' ? entry.text : entry.form))).to.deep.equal([
      'typed since',
    ]);
    expect(displayed.nodes['n1']?.process?.state).to.equal('running');
    expect(displayed.past?.liveState?.nodes['n1']?.process?.state).to.equal('killed');
  });
});
