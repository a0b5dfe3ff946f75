/** Tests that protocol/docs/error-codes.md matches the error codes in the source. `UPDATE=1` regenerates the page. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CODES } from '../../../protocol/errors.js';
import { projectRoot } from '../../mutations/project-files.js';

const INTRODUCTION = `This page is generated from \`protocol/errors.ts\`. \`npm run golden\` updates it.

# Error codes

Every error from the library, the CLI or the wire protocol has one of these codes. Codes are stable: a code never
changes its meaning and is never reused. The wording of messages and hints can change between releases.

After a **definite** error, the request did not and will not take effect. After an indefinite error, it may have taken
effect. The table shows the usual case for each code. In an application, use \`error.definite\`, which describes the
individual call: for example, CANCELLED is definite if the request had not been sent yet. See
[error handling](../client/docs/errors.md) for timeouts and retries.

The hints are those of the library (\`error.hint\`). For some codes, the CLI prints a hint that names a command instead.`;

function renderPage(): string {
  const rows = Object.entries(CODES)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(
      ([code, { definite, meaning, hint }]) => `| \`${code}\` | ${definite ? 'yes' : 'no'} | ${meaning} | ${hint} |`,
    );
  return [INTRODUCTION, '', '| Code | Definite | Meaning | Hint |', '|---|---|---|---|', ...rows, ''].join('\n');
}

describe('protocol/docs/error-codes.md', () => {
  it('lists every code with its current meaning and hint', () => {
    const file = join(projectRoot(), 'protocol/docs/error-codes.md');
    if (process.env['UPDATE'] === '1') writeFileSync(file, renderPage());
    expect(readFileSync(file, 'utf8')).to.equal(renderPage());
  });
});

describe('default error messages that state machines store', () => {
  // A cached response, including its message, counts towards `session_bytes_max` and `lane_bytes_max`. If the length
  // changed, replicas of different releases could disagree on whether a command is rejected with WINDOW_FULL.
  it('have the same length in bytes as in release 0.2.0', () => {
    const lengths = [CODES.VOID, CODES.UNKNOWN_COMMAND, CODES.NOT_FOUNDED].map(({ meaning }) =>
      Buffer.byteLength(meaning),
    );
    expect(lengths).to.deep.equal([37, 58, 31]);
  });
});
