/** How many may come in, for the descriptors that a process has. */
import { expect } from 'chai';
import { connectionsMax } from '../../node/network/network.js';
import { LIMITS } from '../../protocol/limits.js';

describe('connection limits of a node', () => {
  it('reserves file descriptors for files, and always allows enough connections for all members', () => {
    expect(connectionsMax()).to.deep.equal({ known: LIMITS.connections_max, silent: 256 });
    expect(connectionsMax(1024)).to.deep.equal({ known: 640, silent: 256 });
    expect(connectionsMax(256)).to.deep.equal({ known: LIMITS.members_max + 16, silent: 64 });
    expect(connectionsMax(65_536, 5000)).to.deep.equal({ known: 5000, silent: 256 });
  });
});
