import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';
import { expect } from 'chai';
import { getUnmodifiedSince, hasCurrentDate, parseHttpDate } from '../../../../tui/gateway/file-dates.js';
import { respondWithFile } from '../../../../tui/gateway/file-download.js';
import { GATEWAY_LIMITS } from '../../../../tui/gateway/limits.js';
import { TransferLimits } from '../../../../tui/gateway/transfer-limits.js';
import { MemoryFiles } from '../../../support/tui/memory-files.js';

describe('a download from the gateway', () => {
  let memory: MemoryFiles;
  beforeEach(() => {
    memory = new MemoryFiles();
    memory.set('f', 'old');
  });

  async function get(headers: IncomingHttpHeaders): Promise<string> {
    const call = {
      cluster: memory,
      name: 'f',
      request: { method: 'GET', headers },
      query: {},
      options: {},
      admitTransfer() {},
    };
    const { status, content } = await respondWithFile(call as never);
    return `${status} ${content}`;
  }

  for (const [headers, response, call] of [
    [{}, '200 old', 'get f'],
    [{ range: 'bytes=1-' }, '206 ld', 'get f'],
    [{ 'if-none-match': '"1"' }, '304 ', 'stat f'],
  ] as const)
    it(`needs one library call for a small file with the headers ${JSON.stringify(headers)}`, async () => {
      expect([await get(headers), memory.calls]).to.deep.equal([response, [call]]);
    });

  it('counts a small file as a transfer, and not as a buffered response that other routes must wait for', async () => {
    memory.set('f', 'x'.repeat(100_000));
    const admitted: number[] = [];
    const request = { method: 'GET', headers: {} };
    const call = { cluster: memory, name: 'f', request, query: {}, admitTransfer: admitted.push.bind(admitted) };
    const { content } = await respondWithFile(call as never);
    expect([admitted, content instanceof Readable]).to.deep.equal([[100_000], true]);
  });

  for (const [headers, replacements, response] of [
    [{ 'if-none-match': '"9"' }, 9, '200 newer'],
    [{ range: 'bytes=3-9' }, 9, '206 er'],
    [{ range: 'bytes=-2' }, 1, '206 er'],
    [{ range: 'bytes=-2' }, Number.POSITIVE_INFINITY, '200 newer'],
    [{ range: 'bytes=0-1', 'if-range': '"1"' }, 1, '200 newer'],
  ] as const)
    it(`succeeds with ${JSON.stringify(headers)} if the file is replaced before ${replacements} reads`, async () => {
      let count = 0;
      memory.onCall = (method) => {
        if (method === 'get' && count++ < replacements) memory.set('f', 'newer');
      };
      expect(await get(headers)).to.equal(response);
    });
});

describe('the dates of conditional requests', () => {
  it('parses the three formats of HTTP, and nothing else', () => {
    const dates = ['Sun, 06 Nov 1994 08:49:37 GMT', 'Sunday, 06-Nov-94 08:49:37 GMT', 'Sun Nov  6 08:49:37 1994'];
    for (const text of dates) expect(parseHttpDate(text), text).to.equal(784_111_777);
    for (const text of ['5', '"5"', dates.join(', '), 'Sun, 99 Nov 1994 08:49:37 GMT'])
      expect(parseHttpDate(text), text).to.equal(undefined);
  });

  it('identifies a version by its date only if no earlier one can be from the same second', async () => {
    const matches = (...dates: number[]) => {
      const versions = dates.map((modified_at, i) => ({ version: 9 - i, modified_at, age_ms: 60_000 * i }));
      const stat = async (_: string, { version }: { version: number }) => versions[9 - version];
      const request = { headers: { 'if-modified-since': new Date(5000).toUTCString() } };
      const call = { cluster: { files: { versions: async () => versions, stat } }, request };
      return hasCurrentDate({ version: 9, modified_at: dates[0] ?? 5300 }, call as never);
    };
    const histories = [[5300], [5300, 4999], [5999, 4999], [5300, 5000], [5999], []];
    const results = await Promise.all(histories.map((dates) => matches(...dates)));
    expect(results).to.deep.equal([true, true, true, false, false, false]);
  });

  it('rejects an invalid If-Unmodified-Since instead of writing without a condition', () => {
    expect(() => getUnmodifiedSince({ 'if-unmodified-since': '2026-01-01T00:00:00Z' })).to.throw('an HTTP date');
  });
});

describe("the gateway's limits on transfers", () => {
  it('admits each size of transfer up to its limit, although larger ones are at theirs', () => {
    const { transfers_max, slot_bytes, small_file_bytes_max, small_transfer_bytes_max } = GATEWAY_LIMITS;
    const limits = new TransferLimits();
    const fill = (length: number, count: number) => {
      const ends = Array.from({ length: count }, () => limits.admit('caller', length));
      expect(() => limits.admit('caller', length)).to.throw('at its limit');
      return ends;
    };
    for (const end of fill(slot_bytes / 2, 2 * transfers_max)) end();
    fill(Number.POSITIVE_INFINITY, transfers_max);
    fill(small_file_bytes_max, small_transfer_bytes_max / small_file_bytes_max);
    limits.admit('caller', 64 << 10);
  });
});
