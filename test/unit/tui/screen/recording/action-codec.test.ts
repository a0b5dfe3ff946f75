import { expect } from 'chai';
import { successReply } from '../../../../../tui/commands/runtime/execute.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import { createPlace } from '../../../../../tui/commands/runtime/suggestions.js';
import { decodeOutputEntry, encodeOutputEntry } from '../../../../../tui/screen/recording/action-codec.js';
import type { OutputEntry } from '../../../../../tui/screen/state/screen-state.js';
import { stub } from '../../../../support/stub.js';

type FinishedEntry = Extract<OutputEntry, { form: 'done' }>;

describe('a recorded reply', () => {
  it('can be summarized again, and omits the options that selected its cluster', () => {
    const place = createPlace({ clusterOptions: ['--connect', 'production'] });
    const reply = { ...successReply('heal', { result: {}, summary: 'no active faults' }, 1), place };
    const line = JSON.stringify(encodeOutputEntry(stub<FinishedEntry>({ form: 'done', reply })));
    expect(summarizeReply((decodeOutputEntry(JSON.parse(line)) as FinishedEntry).reply)).to.equal('no active faults');
    expect(line).to.not.include('production');
  });
});
