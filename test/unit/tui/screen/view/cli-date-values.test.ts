/** Tests how the CLI and TUI show stored values that JSON cannot represent: Date, BigInt and Map. */
import { expect } from 'chai';
import { decodePlainBody } from '../../../../../protocol/encoding/body-value.js';
import { encodeValue } from '../../../../../protocol/encoding/user-value.js';
import { formatMsgpack } from '../../../../../protocol/schema/services/command-format.js';
import { renderJson, renderText } from '../../../../../tui/commands/runtime/render.js';
import type { Reply } from '../../../../../tui/commands/runtime/reply.js';
import { decodeOutputEntry, encodeOutputEntry } from '../../../../../tui/screen/recording/action-codec.js';
import type { OutputEntry } from '../../../../../tui/screen/state/screen-state.js';
import { isTable } from '../../../../../tui/screen/view/table.js';
import { formatCellValue } from '../../../../../tui/screen/view/value-row.js';
import { findDifference } from '../../../../../tui/tools/batch/expectation.js';

const ISO_TIME = '1969-07-20T20:17:40.500Z';
const encodedDateBody = encodeValue({ at: new Date(ISO_TIME) });
const replyOf = (result: unknown) => ({ command: 'dequeue', ok: true, result, error: null }) as Reply;
const dateReply = replyOf(decodePlainBody(encodedDateBody));

describe('a Date value in the CLI and TUI', () => {
  it('is printed as {"$date"} in plain output, in --json output and in log entries', () => {
    const text = `{"at":{"$date":"${ISO_TIME}"}}`;
    expect([renderText(dateReply, 'dequeue'), formatMsgpack(encodedDateBody)]).to.deep.equal([text, text]);
    expect(renderJson(dateReply)).to.contain(`"result":${text}`);
  });

  it('is shown as an unquoted ISO 8601 time in the TUI', () => {
    expect(formatCellValue(dateReply.result)).to.equal(`{at: ${ISO_TIME}}`);
    expect(isTable([new Date(ISO_TIME)])).to.equal(false);
  });

  it('is restored as a Date when a recording is replayed, unlike an object that merely has the key $date', () => {
    const result = [new Date(ISO_TIME), { $date: 'tomorrow' }];
    const recorded = JSON.stringify(encodeOutputEntry({ form: 'done', reply: replyOf(result) } as OutputEntry));
    expect(decodeOutputEntry(JSON.parse(recorded))).to.have.deep.nested.property('reply.result', result);
  });

  it('is compared by its time in the expectations of a batch file', () => {
    expect(findDifference({ equals: { at: { $date: ISO_TIME } } }, dateReply)).to.equal(null);
    expect(findDifference({ equals: { at: {} } }, dateReply)).not.to.equal(null);
  });
});

describe('a BigInt or Map that a client in another language stored in a key', () => {
  it('is shown with its contents', () => {
    const value = new Map([[1, 2n ** 60n]]);
    expect(renderText(replyOf(value), null)).to.equal('{"$map":[[1,{"$bigint":"1152921504606846976"}]]}');
    expect(formatCellValue(value)).to.equal('{"$map": [[1, 1152921504606846976]]}');
  });
});
