/** Tests how the CLI finds the cluster when it runs on a node's machine. */
import { X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { MemberAddressWriter } from '../../../../node/process/startup/member-addresses.js';
import { readMemberAddresses } from '../../../../protocol/config/member-addresses.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { keyIdOf } from '../../../../protocol/tls/chain.js';
import { createSelfSigned } from '../../../../protocol/tls/self-signed.js';
import { withKnownMembers } from '../../../../tui/config/named-clusters.js';
import { connectionForNode, findOwnNode } from '../../../../tui/config/own-node.js';

describe('discovery of the node on this machine', () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-own-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function connectionOf(variables: Record<string, string>) {
    const node = findOwnNode(variables);
    return node && connectionForNode(node);
  }

  it('finds the node through CONCORD_NODE_CONFIG, and the other members in its identity file and environment variables', () => {
    const file = join(directory, 'node.yaml');
    writeFileSync(file, 'listen: 0.0.0.0:7101\ndata: data\ncert: cert.pem\nkey: key.pem\n');
    writeFileSync(join(directory, 'key.pem'), '');
    mkdirSync(join(directory, 'data'));
    writeFileSync(join(directory, 'data', 'identity.json'), JSON.stringify({ addresses: { n2: 'b:1', n4: 'd:1' } }));
    const found = connectionOf({ CONCORD_NODE_CONFIG: file, CONCORD_NODE_PEERS: 'n2=b:1,n3=c:1' });
    expect(found?.connect).to.deep.equal(['127.0.0.1:7101', 'b:1', 'd:1', 'c:1']);
    expect(found?.login).to.include({ by: 'node', key: join(directory, 'key.pem') });
  });

  it('finds the node through environment variables alone, even without data or a certificate', () => {
    const variables = {
      CONCORD_NODE_LISTEN: '127.0.0.1:1',
      CONCORD_NODE_JOIN: 'a:1,b:1',
      CONCORD_NODE_DATA: directory,
    };
    expect(connectionOf(variables)?.connect).to.deep.equal(['127.0.0.1:1', 'a:1', 'b:1']);
  });

  it('throws if CONCORD_NODE_CONFIG names a missing file', () => {
    expect(() => findOwnNode({ CONCORD_NODE_CONFIG: join(directory, 'missing.yaml') })).to.throw('missing.yaml');
  });

  it('keeps the recorded member addresses after the node loses its data', async () => {
    const file = join(directory, 'members.txt');
    for (const addresses of [['a:1', 'b:1'], ['a:1']])
      await new MemberAddressWriter(join(directory, 'cert.pem'), () => addresses, file).write();
    expect(readMemberAddresses(file)).to.deep.equal(['a:1', 'b:1']);
  });

  it('adds the recorded member addresses to a named cluster only if that cluster already lists one of them', () => {
    const file = join(directory, 'members.txt');
    writeFileSync(file, 'a:1\nb:1\n');
    expect(withKnownMembers({ addresses: ['b:1'], secretFile: null }, file)).to.deep.equal(['b:1', 'a:1']);
    expect(withKnownMembers({ addresses: ['z:1'], secretFile: null }, file)).to.deep.equal(['z:1']);
  });

  it("adds the recorded member addresses to a stale named cluster if its secret matches the node's certificate", () => {
    const [file, secretFile] = [join(directory, 'members.txt'), join(directory, 'concord.secret')];
    const { cert } = createSelfSigned('concord');
    writeFileSync(file, 'new:1\nb:1\n');
    writeFileSync(join(directory, 'cert.pem'), cert);
    const addressesWith = (authorityId: Buffer) => {
      writeFileSync(secretFile, `${generateSecret('ann', { tls_name: 'concord', authorityId }).text}\n`);
      return withKnownMembers({ addresses: ['old:1'], secretFile }, file);
    };
    expect(addressesWith(keyIdOf(new X509Certificate(cert)))).to.deep.equal(['old:1', 'new:1', 'b:1']);
    expect(addressesWith(Buffer.alloc(16))).to.deep.equal(['old:1']);
  });
});
