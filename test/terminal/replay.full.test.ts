/**
 * Tests `concord replay`: it opens at a failure, rewinds to its cause, and neutralizes escape sequences in the
 * recording.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { TimedAction } from '../../tui/screen/recording/action-codec.js';
import { buildRecording } from '../../tui/screen/recording/recording.js';
import { encodeRecording } from '../../tui/screen/recording/recording-file.js';
import { createEvent } from '../../tui/screen/state/screen-state.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { downEvent, groupState, leaderState, okReply, statusEvent } from '../support/tui/fake-cluster.js';
import { healthyScreen } from '../support/tui/headless-screen.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { expectGolden } from '../support/tui/rendered-screen.js';

const ESC = '\u001b';
const [UP, DOWN, LEFT, F2, F9] = [`${ESC}[A`, `${ESC}[B`, `${ESC}[D`, `${ESC}OQ`, `${ESC}[20~`];
const ESCAPE_INJECTION = `a${ESC}[31mred${ESC}]0;title\u0007\u202eabc\u0000`;

/**
 * Builds the recording of a drill in which n1 is killed and a message acknowledged just before is lost. It opens at the
 * loss.
 */
function createFailedDrillRecording(): Buffer {
  const screen = healthyScreen().setProcesses(['n1'], ['n2'], ['n3']);
  const addEvent = (kind: 'process' | 'warn', text: string) =>
    screen.store.dispatch({ kind: 'event', event: createEvent(kind, text) });
  for (let second = 0; second < 12; second++) screen.advance(1000);
  addEvent('process', 'drill started');
  screen.advance(2000).setProcesses(['n1', 'killed'], ['n2'], ['n3']).observe(downEvent('n1', ESCAPE_INJECTION));
  screen.advance(340).observe(
    statusEvent('n2', {
      c: leaderState('n2', { term: 4, since_ms: 10 }),
      s0: leaderState('n2', { term: 8, since_ms: 10 }),
    }),
    statusEvent('n3', { c: groupState({ term: 4, leader: 'n2' }), s0: groupState({ term: 8, leader: 'n2' }) }),
  );
  addEvent('process', 'drill step: kill n1');
  const id = screen.state.nextId;
  screen.store.dispatch({ kind: 'output', change: { do: 'queued', id, line: 'read note' } });
  screen.store.dispatch({
    kind: 'output',
    change: { do: 'replied', id, reply: okReply('read note', ESCAPE_INJECTION) },
  });
  for (let second = 0; second < 5; second++) screen.advance(1000);
  addEvent('warn', 'drill step: size');
  const actions = [...screen.recording.actions()];
  const killed = actions.find((item) => item.action.kind === 'processes' && item.at > 13_000) as TimedAction;
  const failure = createEvent('down', 'message 78 was acknowledged but never delivered');
  const lost: TimedAction = { at: killed.at - 150, wall: killed.wall - 150, action: { kind: 'event', event: failure } };
  const recording = buildRecording(
    'leader-killed',
    [...actions, lost].sort((a, b) => a.at - b.at),
  );
  recording.opensAt = lost.at;
  return encodeRecording(recording);
}

describe('replaying a recording in the TUI', () => {
  let directory = '';
  let activeTerminal: PseudoTerminal | null = null;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-replay-'));
  });
  afterEach(async () => {
    await activeTerminal?.close();
    rmSync(directory, { recursive: true });
  });

  it('opens where the drill failed, and can step to earlier and later events', async () => {
    const file = join(directory, 'leader-killed.recording');
    writeFileSync(file, createFailedDrillRecording());
    const terminal = new PseudoTerminal(CLI_PROGRAM, ['replay', file], { columns: 80, rows: 24 });
    activeTerminal = terminal;
    const waitForFullScreen = () =>
      terminal.until('the whole screen', (item) => /^ concord [\s\S]*message 78 [\s\S]*\n╰─.*─╯$/.test(item.text()));
    await waitForFullScreen();
    expectGolden('recording-80x24', terminal.text());
    terminal.resize(120, 40);
    await terminal.waitForText('rewound to');
    await waitForFullScreen();
    expectGolden('recording-120x40', terminal.text());

    terminal.sendKeys(DOWN);
    await terminal.waitForText('n1 was killed');
    expect(terminal.text()).to.match(/n1 ✖ KILLED 0s ago/);
    terminal.sendKeys(LEFT);
    await terminal.until('n1 alive', (item) => /n1 ★ LEADER/.test(item.text()));
    terminal.sendKeys(`${UP}${UP}${F2}`);
    await terminal.waitForText('the entries were not recorded at this time');
    terminal.sendKeys(F9);
    await terminal.waitForText('KILLED 5s ago');
    for (const code of ['\u202e', '\u0000', 'title\u0007', `${ESC}[31mred`])
      expect(terminal.rawOutput).not.to.include(code);
    terminal.sendKeys('\u0004');
    expect(await terminal.exited).to.equal(0);
  });

  it('rejects a truncated recording with a one-sentence error', async () => {
    const file = join(directory, 'half.recording');
    writeFileSync(file, createFailedDrillRecording().subarray(0, 900));
    activeTerminal = new PseudoTerminal(CLI_PROGRAM, ['replay', file]);
    expect(await activeTerminal.exited).to.equal(1);
    expect(activeTerminal.rawOutput).to.include('half.recording is truncated: copy the file again');
  });
});
