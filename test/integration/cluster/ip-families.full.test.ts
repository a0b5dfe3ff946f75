/** Runs nodes with the image's settings, the CLI and the gateway in network namespaces with each set of IP versions. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { formatAddress } from '../../../protocol/platform/address.js';
import { pemPathsIn, writePemFiles } from '../../../protocol/tls/certificate-files.js';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';
import { canSimulateMachines, MACHINE_REQUIREMENTS } from '../../machines/isolation.js';
import { projectRoot } from '../../mutations/project-files.js';
import { describeIf } from '../../support/conditional-tests.js';
import { CLI_PROGRAM, NODE_PROGRAM } from '../../support/processes/programs.js';

const [IPV4, IPV6] = ['10.0.0.1', 'fd00::1'];
const ADD_IPV4 = `ip address add ${IPV4}/24 dev eth`;
const ADD_IPV6 = `ip address add ${IPV6}/64 dev eth nodad`;
const DISABLE_IPV6 = 'echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6';
const NO_IPV6_KERNEL = new URL('../../support/processes/no-ipv6-kernel.js', import.meta.url);

/** The node advertises the first of `hosts`. */
const NETWORKS = {
  'IPv6 only': { commands: [ADD_IPV6], hosts: [IPV6] },
  'both IP versions and bindv6only=1': {
    commands: [ADD_IPV4, ADD_IPV6, 'echo 1 >/proc/sys/net/ipv6/bindv6only'],
    hosts: [IPV4, IPV6],
  },
  'IPv6 disabled, as in a default Docker network': { commands: [ADD_IPV4, DISABLE_IPV6], hosts: [IPV4] },
  'a kernel without IPv6': {
    commands: [ADD_IPV4, DISABLE_IPV6, `export NODE_OPTIONS=--import=${NO_IPV6_KERNEL}`],
    hosts: [IPV4],
  },
};

describeIf({ [MACHINE_REQUIREMENTS]: canSimulateMachines() }, "a node with the image's settings", function () {
  this.timeout(90_000);
  let directory = '';
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-families-'));
    writePemFiles(pemPathsIn(directory), createSelfSigned('concord'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  /** Returns the output of the shell commands. Their processes end with the namespace. */
  function runInNamespace(...commands: string[]): string {
    const script = [
      'ip link set lo up; ip link add eth type veth peer name switch; ip link set eth up; ip link set switch up',
      'node() { "$RUNTIME" "$NODE" "$@"; }; concord() { "$RUNTIME" "$CLI" "$@"; }',
      'get() { until curl --globoff --silent --fail --output /dev/null "$@"; do sleep 0.1; done; }',
      ...commands,
    ].join('\n');
    const env = {
      PATH: `${process.env['PATH']}:/usr/sbin:/sbin`,
      HOME: directory,
      RUNTIME: process.execPath,
      NODE: NODE_PROGRAM,
      CLI: CLI_PROGRAM,
      CONCORD_NODE_CONFIG: join(projectRoot(), 'configs/container.yaml'),
      CONCORD_NODE_DATA: 'n1',
      CONCORD_NODE_CERT: 'cert.pem',
      CONCORD_NODE_KEY: 'key.pem',
      CONCORD_NODE_CA: 'ca.pem',
    };
    const flags = ['--map-root-user', '--net', '--pid', '--mount-proc', '--fork', '--kill-child'];
    const options = { cwd: directory, env, encoding: 'utf8', timeout: 60_000, killSignal: 'SIGKILL' } as const;
    const { status, stdout, stderr } = spawnSync('unshare', [...flags, 'bash', '-ec', script], options);
    expect(status, stdout + stderr).to.equal(0);
    return stdout + stderr;
  }

  for (const [name, { commands, hosts }] of Object.entries(NETWORKS))
    it(`serves probes, peers, the CLI and the gateway on a host with ${name}`, () => {
      const at = (port: number) => formatAddress(hosts[0] ?? '', port);
      const getFromAll = (port: number, path: string) =>
        ['127.0.0.1', ...hosts].map((host) => `get 'http://${formatAddress(host, port)}${path}'`);
      const output = runInNamespace(
        ...commands,
        `node --id n1 --peers 'n1=${at(7101)}' &`,
        ...getFromAll(7180, '/readyz'),
        `node --id n2 --data n2 --listen '[::]:7102' --http '[::]:7182' --join '${at(7101)}' &`,
        ...getFromAll(7182, '/readyz'),
        'concord write colour blue --durability memory; concord read colour; concord nodes',
        'concord user ann operate >/dev/null',
        `concord gateway --connect '${at(7101)}' --listen '[::]:7190' --insecure --access-log &`,
        ...getFromAll(7190, '/v1/health/ready'),
        `curl --globoff --silent 'http://127.0.0.1:7190/v1/queues' >/dev/null; sleep 0.2`,
      );
      expect(output).to.contain('blue').and.contain(at(7102)).and.contain('"msg":"audit"');
      expect(output).to.contain('"remote":"127.0.0.1"').and.not.contain('::ffff:');
    });

  it('exits with code 1, so that it is restarted, while the machine has no address', () => {
    const output = runInNamespace(
      `node --id n1 --join ${IPV4}:7102 || echo "wildcard: $?"`,
      `node --id n1 --listen ${IPV4}:7101 --peers n1=${IPV4}:7101 || echo "address: $?"`,
      'node --id n1 --listen n1.invalid:7101 --peers n1=n1.invalid:7101 || echo "name: $?"',
    );
    expect(output.match(/^\w+: \d$/gm)).to.deep.equal(['wildcard: 1', 'address: 1', 'name: 1']);
  });
});
