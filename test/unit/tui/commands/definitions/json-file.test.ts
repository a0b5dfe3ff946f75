/** Tests the reader of the `--file` flag of `transaction` and `flow`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { readJsonFile } from '../../../../../tui/commands/definitions/body-file.js';

describe('a JSON file', () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'json-file-'));
  });
  after(() => rmSync(directory, { recursive: true }));

  function read(content: string | Buffer): Promise<unknown> {
    writeFileSync(join(directory, 'in.json'), content);
    return readJsonFile(join(directory, 'in.json')).catch((error) => `${error.code} ${error.message}`);
  }

  it('can have a byte order mark and any line ending', async () => {
    const text = '\ufeff\r\n{\r"name":\r\n"Müller 😀"\n}\r\n';
    expect(await read(text)).to.deep.equal({ name: 'Müller 😀' });
  });

  it('can be one string of 16 MB that is not Latin-1', async () => {
    const text = `€${'x'.repeat(16_700_000)}`;
    expect((await read(`"${text}"`)) === text).to.equal(true);
  });

  for (const [what, content, message] of [
    ['an integer that would be rounded', '{\r\n "id": 1234567890123456789}', /line 2, column 8: .* would be rounded/],
    ['a number that would be infinite', '[1e999]', /line 1, column 2: this number is too large/],
    ['a legacy code page', Buffer.from('\n"Müller"', 'latin1'), /line 2, column 3: invalid UTF-8/],
    ['a second value', '{}\n{}', /line 2, column 1: unexpected text after the value/],
  ] as const)
    it(`is rejected with the position of ${what}`, async () => {
      expect(await read(content))
        .to.match(/^INVALID .*in\.json, /)
        .and.to.match(message);
    });
});
