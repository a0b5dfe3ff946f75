/** Keeps the last lines of an app's output, as text without control characters and secrets. */
import type { Readable } from 'node:stream';
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';
import { sanitize } from '../../terminal/sanitize.js';
import { BATCH_LIMITS } from './limits.js';

const { app_lines_max, app_line_length_max } = BATCH_LIMITS;
/** Longer than a kept line, so that a secret at the end of that line is still whole when it is redacted. */
const RAW_LINE_LENGTH_MAX = 8 * app_line_length_max;

export class AppOutput {
  lines: readonly { readonly wall: number; readonly text: string }[] = [];
  readonly #onChange: () => void;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  follow(stream: Readable): void {
    let unfinished = '';
    stream.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = (unfinished + chunk).split(/[\r\n]+/);
      unfinished = (lines.pop() ?? '').slice(0, RAW_LINE_LENGTH_MAX);
      this.add(lines);
    });
    // A broken pipe only ends the output.
    stream.on('error', () => {}).on('close', () => this.add([unfinished]));
  }

  add(lines: readonly string[]): void {
    const wall = Date.now();
    const added = lines
      .slice(-app_lines_max)
      .map((line) => redactSecrets(sanitize(line.slice(0, RAW_LINE_LENGTH_MAX))).slice(0, app_line_length_max))
      .flatMap((text) => (text.trim() === '' ? [] : { wall, text: text.toWellFormed() }));
    this.lines = [...this.lines, ...added].slice(-app_lines_max);
    this.#onChange();
  }
}
