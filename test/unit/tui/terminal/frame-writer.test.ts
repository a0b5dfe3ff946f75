/** Tests painting frames to the terminal: only changed rows are written, and the newest frame is always shown. */
import { EventEmitter } from 'node:events';
import xterm from '@xterm/headless';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { type TerminalOutput, TtyFrameWriter } from '../../../../tui/terminal/frame-writer.js';
import { FakeClock } from '../../../support/tui/fake-clock.js';

/** A terminal that records everything written to it. */
class FakeTerminal extends EventEmitter implements TerminalOutput {
  columns: number;
  rows: number;
  readonly writes: string[] = [];
  isBufferFull = false;

  constructor(columns = 20, rows = 4) {
    super();
    this.columns = columns;
    this.rows = rows;
  }

  write(text: string): boolean {
    this.writes.push(text);
    return !this.isBufferFull;
  }

  resize(columns: number, rows: number): void {
    this.columns = columns;
    this.rows = rows;
    this.emit('resize');
  }
}

function createFixture(columns?: number, rows?: number) {
  const terminal = new FakeTerminal(columns, rows);
  const clock = new FakeClock();
  const out = new TtyFrameWriter(terminal, clock);
  const paint = (frame: string) => {
    out.write(frame);
    clock.advance(100);
    return terminal.writes.at(-1) ?? '';
  };
  return { terminal, clock, out, paint };
}

/** Returns the rows that a real terminal emulator displays after receiving `bytes`. */
async function renderScreen(bytes: string, columns: number, rows: number): Promise<string[]> {
  const terminal = new xterm.Terminal({ cols: columns, rows, allowProposedApi: true });
  await new Promise<void>((done) => terminal.write(bytes, done));
  const { active } = terminal.buffer;
  return Array.from({ length: rows }, (_, row) => active.getLine(row)?.translateToString(true).trimEnd() ?? '');
}

describe('terminal frame painting', () => {
  it('paints the first frame on a cleared screen, and afterwards only the changed rows', () => {
    const { paint } = createFixture();
    expect(paint('one\ntwo\nthree')).to.include('\u001b[2J').and.include('one').and.include('three');
    const second = paint('one\nTWO\nthree');
    expect(second).to.include('\u001b[2;1H').and.include('TWO');
    expect(second).not.to.include('one');
    expect(second).not.to.include('three');
    expect(second).not.to.include('\u001b[2J');
  });

  it('writes nothing for a frame that is already displayed', () => {
    const { paint, terminal } = createFixture();
    paint('same');
    paint('same');
    expect(terminal.writes).to.have.lengthOf(1);
  });

  it('paints at most 30 times per second, and ends with the newest frame', () => {
    const { out, clock, terminal } = createFixture();
    for (let nth = 0; nth < 1000; nth++) {
      out.write(`frame ${nth}`);
      clock.advance(1);
    }
    clock.advance(100);
    expect(terminal.writes.length).to.be.within(25, 32);
    expect(terminal.writes.at(-1)).to.include('frame 999');
  });

  it('paints immediately after an idle period', () => {
    const { out, clock, terminal, paint } = createFixture();
    paint('a');
    clock.advance(500);
    out.write('ab');
    clock.advance(0);
    expect(terminal.writes).to.have.lengthOf(2);
  });

  it('wraps each paint in a synchronized update, with the cursor hidden', () => {
    const { paint } = createFixture();
    expect(paint('x').startsWith('\u001b[?2026h\u001b[?25l')).to.equal(true);
    expect(paint('y').endsWith('\u001b[?2026l')).to.equal(true);
  });

  it('moves the cursor even if the frame has not changed', () => {
    const { out, clock, terminal, paint } = createFixture();
    out.setCursor({ row: 2, column: 5 });
    expect(paint('x')).to.include('\u001b[3;6H').and.include('\u001b[?25h');
    out.setCursor({ row: 2, column: 6 });
    clock.advance(100);
    expect(terminal.writes.at(-1)).to.include('\u001b[3;7H');
    out.setCursor(null);
    clock.advance(100);
    expect(terminal.writes.at(-1)).not.to.include('\u001b[?25h');
  });

  it('repaints the whole screen after a resize', () => {
    const { out, terminal, clock, paint } = createFixture();
    paint('one\ntwo');
    let resizeEvents = 0;
    out.on('resize', () => {
      resizeEvents += 1;
    });
    terminal.resize(30, 8);
    clock.advance(100);
    expect(resizeEvents).to.equal(1);
    expect([out.columns, out.rows]).to.deep.equal([30, 8]);
    expect(terminal.writes).to.have.lengthOf(2);
    expect(terminal.writes[1]).to.include('\u001b[2J').and.include('one').and.include('two');
  });

  it('never writes below the last row', () => {
    expect(createFixture(20, 3).paint('1\n2\n3\n4\n5')).not.to.include('4');
  });

  it('waits for a slow terminal to drain, then paints only the newest frame', () => {
    const { terminal, clock, out, paint } = createFixture();
    terminal.isBufferFull = true;
    paint('one');
    out.write('two');
    clock.advance(1000);
    out.write('three');
    clock.advance(1000);
    expect(terminal.writes).to.have.lengthOf(1);
    terminal.isBufferFull = false;
    terminal.emit('drain');
    clock.advance(100);
    expect(terminal.writes).to.have.lengthOf(2);
    expect(terminal.writes[1]).to.include('three');
  });

  it('defaults to 80x24 if the terminal size is unknown, and writes nothing after close', () => {
    const { out, terminal, clock } = createFixture(0, 0);
    expect([out.columns, out.rows]).to.deep.equal([80, 24]);
    out.close();
    out.write('x');
    clock.advance(100);
    expect([terminal.writes, clock.pendingTimers, terminal.listenerCount('resize')]).to.deep.equal([[], 0, 0]);
  });

  it('leaves exactly the last frame on the screen after any sequence of frames', async () => {
    const row = fc
      .array(fc.constantFrom('a', 'B', '宽', ' ', '\u001b[31mr\u001b[0m', '━'), { maxLength: 8 })
      .map((parts) => parts.join(''));
    const frame = fc.array(row, { maxLength: 6 });
    await fc.assert(
      fc.property(fc.array(frame, { minLength: 1, maxLength: 6 }), async (frames) => {
        const { terminal, paint } = createFixture(20, 5);
        for (const rows of frames) paint(rows.join('\n'));
        const last = frames.at(-1) ?? [];
        const expected = Array.from({ length: 5 }, (_, nth) =>
          (last[nth] ?? '').replaceAll('\u001b[31m', '').replaceAll('\u001b[0m', '').trimEnd(),
        );
        expect(await renderScreen(terminal.writes.join(''), 20, 5)).to.deep.equal(expected);
      }),
      { numRuns: 60 },
    );
  });
});
