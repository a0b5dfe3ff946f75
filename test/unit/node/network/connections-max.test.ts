/** Tests the connection limits that a node derives from its file descriptor limit. */
import { expect } from 'chai';
import { connectionLimits } from '../../../../node/network/network.js';
import { LIMITS } from '../../../../protocol/limits.js';

describe('connection limits of a node', () => {
  it('reserves file descriptors for files, and always allows enough connections for all members', () => {
    expect(connectionLimits()).to.deep.equal({ established: LIMITS.connections_max, handshakes: 256 });
    expect(connectionLimits(1024)).to.deep.equal({ established: 640, handshakes: 256 });
    expect(connectionLimits(256)).to.deep.equal({ established: LIMITS.members_max + 16, handshakes: 64 });
    expect(connectionLimits(65_536, 5000)).to.deep.equal({ established: 5000, handshakes: 256 });
  });
});
