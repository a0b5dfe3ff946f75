/** Tests the human-readable output of `status`. */
import { expect } from 'chai';
import { summarizeStatus } from '../../../../../tui/commands/definitions/cluster/status-summary.js';

describe('human-readable output of `status`', () => {
  const machinesOf = (...addresses: string[]) =>
    summarizeStatus({ groups: [], nodes: addresses.map((address, i) => ({ id: `n${i + 1}`, address })) }).machines;

  it('lists the nodes of each machine if there are several machines', () => {
    expect(machinesOf('10.0.0.11:7101', '10.0.0.12:7101', '10.0.0.12:7102')).to.equal('10.0.0.11 n1, 10.0.0.12 n2 n3');
  });

  it('omits the machines if there is only one, or if an address is unknown', () => {
    expect(machinesOf('127.0.0.1:7101', '127.0.0.1:7102')).to.equal(undefined);
    expect(machinesOf('', '10.0.0.11:7101')).to.equal(undefined);
  });
});
