/** Tests that JSON output is safe to print on a terminal. */
import { expect } from 'chai';
import { renderJson } from '../../../../tui/commands/runtime/render.js';
import { formatSummaryJson } from '../../../../tui/tools/batch/report-json.js';
import { createSyntheticReply } from '../../../../tui/tools/batch/step-result.js';

describe('JSON output', () => {
  it('escapes control and invisible characters in keys and values, and keeps their values', () => {
    const text = '\0\n\u001b\u007f\u0085\u009b\u061c\u200e\u202e\u2066\u2028\u2029\ud800\u{e0001}\\\u009d';
    const reply = { ...createSyntheticReply(text, 0), result: { [text]: text } };
    for (const line of [renderJson(reply), formatSummaryJson(reply, null)]) {
      expect(line).to.match(/^[ -~]+$/);
      expect(JSON.parse(line)).to.deep.include({ command: text, result: reply.result });
    }
  });
});
