/** Tests that each spelling of an IP address is classified alike. */
import { expect } from 'chai';
import { isLoopback, isWildcard, normalizeHost, toLocalAddress } from '../../../../protocol/platform/address.js';

describe('network addresses', () => {
  it('have one spelling for each host', () => {
    const hosts = ['::ffff:10.0.0.1', '::FFFF:a00:1', 'FD00:0:0::01', 'fe80::1%eth0', '::ffff:1:2:3', 'n1'];
    const expected = ['10.0.0.1', '10.0.0.1', 'fd00::1', 'fe80::1%eth0', '::ffff:1:2:3', 'n1'];
    expect(hosts.map(normalizeHost)).to.deep.equal(expected);
  });

  it('count as loopback in any spelling', () => {
    const addresses = ['[::ffff:127.0.0.1]:1', '[0:0:0:0:0:0:0:1]:1', '[::ffff:10.0.0.1]:1', '[::]:1'];
    expect(addresses.map(isLoopback)).to.deep.equal([true, true, false, false]);
  });

  it('count as wildcards in any spelling', () => {
    const addresses = ['0.0.0.0:1', '[::]:1', '[::0]:1', '[::ffff:0.0.0.0]:1', '[::1]:1'];
    expect(addresses.map(isWildcard)).to.deep.equal([true, true, true, true, false]);
  });

  it('reach a wildcard listener through IPv4, because a container can lack ::1', () => {
    expect(['[::]:1', '0.0.0.0:1', '[::1]:1'].map(toLocalAddress)).to.deep.equal([
      '127.0.0.1:1',
      '127.0.0.1:1',
      '[::1]:1',
    ]);
  });
});
