/** Writes one JSON line for each request, without anything that grants access. */
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import type { OutputWriter } from '../line-mode/output-writer.js';
import type { EndedRequest } from './request-tracker.js';

/** Limits the lines that wait for the reader. All lines are ASCII. */
const BACKLOG_BYTES_MAX = 1 << 20;
/** A longer path is omitted, because the rest of a truncated credential would not be recognized. */
const LOGGED_PATH_LENGTH_MAX = 1024;

const REDACTED = 'REDACTED';
/** Also matches an escape that was encoded more than once. */
const ASCII_ESCAPE = /%(?:25)*([2-7][\da-f])/gi;
const RECEIPT = /s\d{1,5}\..+\.\d+\.\d+/;
/** 22 characters of base64url hold 128 bits, as the confidential part of a secret and a lease id do. */
const LONG_WORD = /[\w-]{22,}/g;

export class AccessLog {
  droppedCount = 0;
  readonly #output: Pick<OutputWriter, 'write' | 'closed'>;
  #backlog_bytes = 0;

  constructor(output: Pick<OutputWriter, 'write' | 'closed'>) {
    this.#output = output;
  }

  record({ remote, method, url, route, status, duration_ms, aborted }: EndedRequest): void {
    if (this.#backlog_bytes > BACKLOG_BYTES_MAX || this.#output.closed) {
      this.droppedCount++;
      return;
    }
    const json = JSON.stringify({
      time: new Date().toISOString(),
      remote,
      method,
      path: redactPath(url),
      route,
      status,
      duration_ms: Math.round(duration_ms * 1000) / 1000,
      aborted,
      dropped: this.droppedCount || undefined,
    });
    // JSON leaves DEL and the C1 controls unescaped, and a terminal would interpret them.
    const line = `${json.replace(/[^ -~]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`)}\n`;
    this.#backlog_bytes += line.length;
    void this.#output.write(line).then(() => {
      this.#backlog_bytes -= line.length;
    });
  }
}

/** Returns the path of `url` without the query, and without any secret, lease id or receipt that a caller put there. */
export function redactPath(url: string): string {
  const [path = ''] = url.split(/[?#]/, 1);
  if (path.length > LOGGED_PATH_LENGTH_MAX) return REDACTED;
  const decoded = path.replace(ASCII_ESCAPE, (escaped, hex) => {
    const char = String.fromCharCode(Number.parseInt(hex, 16));
    return /[\w.@/-]/.test(char) ? char : escaped;
  });
  return redactSecrets(decoded)
    .replace(RECEIPT, REDACTED)
    .replace(LONG_WORD, (word) => (/[\dA-Z]/.test(word) ? REDACTED : word));
}
