import { expect } from 'chai';
import { PeerAddresses } from '../../../../node/network/peer-addresses.js';

describe('the addresses of a member', () => {
  it('do not count the source of its link as its own, because clients can come through the same proxy', () => {
    const addresses = new PeerAddresses('n2.pods:7101', '');
    addresses.onConnected('n2.pods:7101', '', '127.0.0.6:7101');
    addresses.setDirect('reported', '10.0.0.2:7101');
    expect(addresses.all).to.include('127.0.0.6:7101');
    expect(addresses.own).to.deep.equal(['n2.pods:7101', '10.0.0.2:7101']);
  });
});
