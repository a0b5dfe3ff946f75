/** How the CLI on a node's machine finds the cluster. */
import { X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { MemberAddressWriter } from '../../node/startup/member-addresses.js';
import { readMemberAddresses } from '../../protocol/member-addresses.js';
import { drawSecret } from '../../protocol/secret.js';
import { rootOf } from '../../protocol/tls/chain.js';
import { selfSigned } from '../../protocol/tls/self-signed.js';
import { withKnownMembers } from '../../tui/named-clusters.js';
import { findOwnNode, ownConnection } from '../../tui/own-node.js';

describe('the node of this machine', () => {
  let folder: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'concord-own-'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  function connectionOf(variables: Record<string, string>) {
    const node = findOwnNode(variables);
    return node && ownConnection(node);
  }

  it('is found through CONCORD_NODE_CONFIG, with the members from its identity and its variables', () => {
    const file = join(folder, 'node.yaml');
    writeFileSync(file, 'listen: 0.0.0.0:7101\ndata: data\ncert: cert.pem\nkey: key.pem\n');
    writeFileSync(join(folder, 'key.pem'), '');
    mkdirSync(join(folder, 'data'));
    writeFileSync(join(folder, 'data', 'identity.json'), JSON.stringify({ addresses: { n2: 'b:1', n4: 'd:1' } }));
    const found = connectionOf({ CONCORD_NODE_CONFIG: file, CONCORD_NODE_PEERS: 'n2=b:1,n3=c:1' });
    expect(found?.connect).to.deep.equal(['127.0.0.1:7101', 'b:1', 'd:1', 'c:1']);
    expect(found?.login).to.include({ by: 'node', key: join(folder, 'key.pem') });
  });

  it('is found through variables alone, also without data or a certificate', () => {
    const variables = { CONCORD_NODE_LISTEN: '127.0.0.1:1', CONCORD_NODE_JOIN: 'a:1,b:1', CONCORD_NODE_DATA: folder };
    expect(connectionOf(variables)?.connect).to.deep.equal(['127.0.0.1:1', 'a:1', 'b:1']);
  });

  it('is an error if CONCORD_NODE_CONFIG names a missing file', () => {
    expect(() => findOwnNode({ CONCORD_NODE_CONFIG: join(folder, 'missing.yaml') })).to.throw('missing.yaml');
  });

  it('keeps the recorded addresses when it has lost its data', async () => {
    const file = join(folder, 'members.txt');
    for (const addresses of [['a:1', 'b:1'], ['a:1']])
      await new MemberAddressWriter(join(folder, 'cert.pem'), () => addresses, file).write();
    expect(readMemberAddresses(file)).to.deep.equal(['a:1', 'b:1']);
  });

  it('adds the recorded addresses only to a named cluster that has one of them', () => {
    const file = join(folder, 'members.txt');
    writeFileSync(file, 'a:1\nb:1\n');
    expect(withKnownMembers({ addresses: ['b:1'], secretFile: null }, file)).to.deep.equal(['b:1', 'a:1']);
    expect(withKnownMembers({ addresses: ['z:1'], secretFile: null }, file)).to.deep.equal(['z:1']);
  });

  it('adds the recorded addresses to an outdated named cluster whose secret is for its certificate', () => {
    const [file, secretFile] = [join(folder, 'members.txt'), join(folder, 'concord.secret')];
    const { cert } = selfSigned('concord');
    writeFileSync(file, 'new:1\nb:1\n');
    writeFileSync(join(folder, 'cert.pem'), cert);
    const addressesWith = (root: Buffer) => {
      writeFileSync(secretFile, `${drawSecret('ann', { tls_name: 'concord', root }).text}\n`);
      return withKnownMembers({ addresses: ['old:1'], secretFile }, file);
    };
    expect(addressesWith(rootOf(new X509Certificate(cert)))).to.deep.equal(['old:1', 'new:1', 'b:1']);
    expect(addressesWith(Buffer.alloc(16))).to.deep.equal(['old:1']);
  });
});
