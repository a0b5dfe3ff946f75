/** A recording as a person has it before them: the moment of a failure, what led to it, and nothing that acts on the terminal. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { buildRecording } from '../../tui/session/recording.js';
import { encodeRecording } from '../../tui/session/recording-file.js';
import { createEvent } from '../../tui/session/state.js';
import type { TimedAction } from '../../tui/session/told-line.js';
import { watched } from '../unit/watched-screen.js';
import { expectGolden } from './picture.js';
import { PseudoTerminal } from './pseudo-terminal.js';
import { down, group, leading, reply, status } from './screen-world.js';

const MAIN = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const ESC = '\u001b';
const [UP, DOWN, LEFT, F2, F9] = [`${ESC}[A`, `${ESC}[B`, `${ESC}[D`, `${ESC}OQ`, `${ESC}[20~`];
const EVIL = `a${ESC}[31mred${ESC}]0;title\u0007\u202eabc\u0000`;

/** A drill in which n1 is killed, and a message is lost that was acknowledged just before. It opens there. */
function failedDrill(): Buffer {
  const screen = watched().processes(['n1'], ['n2'], ['n3']);
  const happens = (kind: 'process' | 'warn', text: string) =>
    screen.store.dispatch({ kind: 'event', event: createEvent(kind, text) });
  for (let second = 0; second < 12; second++) screen.pass(1000);
  happens('process', 'drill started');
  screen.pass(2000).processes(['n1', 'killed'], ['n2'], ['n3']).tell(down('n1', EVIL));
  screen
    .pass(340)
    .tell(
      status('n2', { c: leading('n2', { term: 4, since_ms: 10 }), s0: leading('n2', { term: 8, since_ms: 10 }) }),
      status('n3', { c: group({ term: 4, leader: 'n2' }), s0: group({ term: 8, leader: 'n2' }) }),
    );
  happens('process', 'drill step: kill n1');
  const id = screen.state.nextId;
  screen.store.dispatch({ kind: 'output', change: { do: 'queued', id, line: 'read note' } });
  screen.store.dispatch({ kind: 'output', change: { do: 'replied', id, reply: reply('read note', EVIL) } });
  for (let second = 0; second < 5; second++) screen.pass(1000);
  happens('warn', 'drill step: size');
  const told = [...screen.recording.actions()];
  const killed = told.find((each) => each.action.kind === 'processes' && each.at > 13_000) as TimedAction;
  const failure = createEvent('down', 'message 78 was acknowledged but never delivered');
  const lost: TimedAction = { at: killed.at - 150, wall: killed.wall - 150, action: { kind: 'event', event: failure } };
  const recording = buildRecording(
    'leader-killed',
    [...told, lost].sort((a, b) => a.at - b.at),
  );
  recording.opensAt = lost.at;
  return encodeRecording(recording);
}

describe('replaying a recording in the TUI', () => {
  let folder = '';
  let open: PseudoTerminal | null = null;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'concord-replay-'));
  });
  afterEach(async () => {
    await open?.close();
    rmSync(folder, { recursive: true });
  });

  it('opens where the drill failed, and can step to earlier and later events', async () => {
    const file = join(folder, 'leader-killed.recording');
    writeFileSync(file, failedDrill());
    const terminal = new PseudoTerminal(MAIN, ['replay', file], { columns: 80, rows: 24 });
    open = terminal;
    const whole = () =>
      terminal.until('the whole screen', (each) => /^ concord [\s\S]*message 78 [\s\S]*\n╰─.*─╯$/.test(each.text()));
    await whole();
    expectGolden('recording-80x24', terminal.text());
    terminal.resize(120, 40);
    await terminal.shows('rewound to');
    await whole();
    expectGolden('recording-120x40', terminal.text());

    terminal.keys(DOWN);
    await terminal.shows('n1 was killed');
    expect(terminal.text()).to.match(/n1 ✖ KILLED 0s ago/);
    terminal.keys(LEFT);
    await terminal.until('n1 alive', (each) => /n1 ★ LEADER/.test(each.text()));
    terminal.keys(`${UP}${UP}${F2}`);
    await terminal.shows('the log was not recorded at this time');
    terminal.keys(F9);
    await terminal.shows('KILLED 5s ago');
    for (const code of ['\u202e', '\u0000', 'title\u0007', `${ESC}[31mred`]) expect(terminal.raw).not.to.include(code);
    terminal.keys('\u0004');
    expect(await terminal.exited).to.equal(0);
  });

  it('rejects a truncated recording with a one-sentence error', async () => {
    const file = join(folder, 'half.recording');
    writeFileSync(file, failedDrill().subarray(0, 900));
    open = new PseudoTerminal(MAIN, ['replay', file]);
    expect(await open.exited).to.equal(1);
    expect(open.raw).to.include('half.recording is truncated: copy the file again');
  });
});
