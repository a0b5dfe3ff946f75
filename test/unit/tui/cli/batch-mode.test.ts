/** Tests how `concord run` and `concord drill` connect to their cluster. */
import { getEventListeners } from 'node:events';
import { expect } from 'chai';
import { openSessions } from '../../../../tui/cli/batch-mode.js';
import { stub } from '../../../support/stub.js';

type Arguments = Parameters<typeof openSessions>;

describe('opening the sessions of a batch', () => {
  it('leaves no listener on the interrupt signal, which all batches share', async () => {
    const { signal } = new AbortController();
    await openSessions(stub<Arguments[0]>({ open: async () => {} }), stub<Arguments[1]>({}), signal);
    expect(getEventListeners(signal, 'abort')).to.have.length(0);
  });
});
