/** Shows the dashboard's frames through the TUI's terminal layer, so that keys, signals and stalls work alike. */
import type { Theme } from '../../screen/view/theme.js';
import { systemClock } from '../../terminal/environment.js';
import { TtyFrameWriter } from '../../terminal/frame-writer.js';
import type { KeyEvent } from '../../terminal/key-event.js';
import { TtyMode } from '../../terminal/tty-mode.js';
import { DashboardCanvas, type DashboardFrame } from './canvas.js';

const QUIT_KEYS: ReadonlySet<string> = new Set(['q', 'ctrl+c', 'ctrl+d']);

export class DashboardTerminal {
  readonly #out = new TtyFrameWriter(process.stdout, systemClock);
  readonly #tty: TtyMode;
  readonly #theme: Theme;
  #canvas: DashboardCanvas | null = null;
  #lastFrame: DashboardFrame | null = null;

  /** Takes over the terminal. Calls `quit` for a quit key or a signal, and `onKey` for keys without a fixed meaning. */
  constructor(theme: Theme, quit: () => void, onKey: (name: string) => void) {
    this.#theme = theme;
    const repaint = () => this.#out.repaint();
    const onKeys = (events: readonly KeyEvent[]) => {
      for (const key of events.flatMap(keyNames)) {
        if (QUIT_KEYS.has(key)) quit();
        else if (key === 'ctrl+z') this.#tty.suspend();
        else if (key === 'ctrl+l') repaint();
        else onKey(key);
      }
    };
    this.#tty = new TtyMode({ onKeys, onTerminate: quit, repaint, exitLines: () => [] }, systemClock);
    this.#tty.open();
    // Charts cannot be resized, so rebuild them.
    this.#out.on('resize', () => {
      this.#canvas?.close();
      this.#canvas = null;
      if (this.#lastFrame !== null) this.show(this.#lastFrame);
    });
  }

  show(frame: DashboardFrame): void {
    this.#lastFrame = frame;
    this.#canvas ??= new DashboardCanvas(this.#out.columns, this.#out.rows, this.#theme);
    this.#out.write(this.#canvas.draw(frame));
  }

  close(): void {
    this.#out.close();
    this.#tty.close();
    this.#canvas?.close();
  }
}

function keyNames(event: KeyEvent): string[] {
  if (event.kind === 'key') return [event.name];
  return event.kind === 'text' ? [...event.text] : [];
}
