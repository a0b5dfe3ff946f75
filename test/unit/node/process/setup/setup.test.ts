/** Tests the files that `concord-node setup` writes for the machine and for the operator. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { validateSetting } from '../../../../../node/process/config/setting-values.js';
import { explainNativeError, GLIBC_MIN, GLIBCXX_MIN } from '../../../../../node/process/runtime/native-error.js';
import { formatConfigFile } from '../../../../../node/process/setup/config-files.js';
import {
  checkDirectoryUnused,
  deleteNodeFiles,
  isNodeDirectory,
} from '../../../../../node/process/setup/data-directory.js';
import { addClusterToYaml } from '../../../../../node/process/setup/operator.js';
import { chooseAddress, validateOptions } from '../../../../../node/process/setup/plan.js';
import { deleteCertificateFiles } from '../../../../../node/process/setup/record.js';
import { renderUnit, type UnitOptions } from '../../../../../node/process/setup/systemd-unit.js';
import { formatJoinInstructions } from '../../../../../protocol/client/admin/invitation.js';
import { SETTINGS } from '../../../../../protocol/config/settings.js';

const SYSTEMD_ANALYZE_PATH = '/usr/bin/systemd-analyze';

describe('concord-node setup', () => {
  it("adds the cluster to the operator's list of clusters, and preserves existing entries and comments", () => {
    const before = '# mine\nshop: 10.0.0.1:7101 # the old one\n';
    const after = addClusterToYaml(before, 'concord', '10.0.0.11:7101');
    expect(after.startsWith(before)).to.equal(true);
    expect(parse(after)).to.deep.equal({
      shop: '10.0.0.1:7101',
      concord: { nodes: ['10.0.0.11:7101'], secret_file: 'concord.secret' },
    });
    expect(addClusterToYaml(after, 'concord', '10.0.0.12:7101')).to.equal(after.replace('10.0.0.11', '10.0.0.12'));
  });

  it('writes settings that a node accepts', () => {
    const settings = { id: 'n1', listen: '0.0.0.0:7101', data: '/var/lib/concord', join: ['10.0.0.11:7101'] };
    const { version, ...stored } = parse(formatConfigFile(settings)) as Record<string, unknown>;
    expect([version, stored]).to.deep.equal([1, settings]);
    for (const name of ['id', 'listen', 'data', 'join'] as const)
      expect(validateSetting(SETTINGS[name], stored[name]), name).to.equal(null);
  });

  it('rejects an invalid option before the other settings are known', () => {
    expect(() => validateOptions({ advertise: '10.0.0.1' })).to.throw(/advertise/);
    expect(() => validateOptions({ advertise: '0.0.0.0:7101' })).to.throw(/is a wildcard/);
    expect(() => validateOptions({ listen: '127.0.0.1:0' })).to.throw(/needs a fixed port/);
    expect(() => validateOptions({ id: '1st' })).to.throw(/id: /);
    expect(() => validateOptions({ replicas: '0' })).to.throw(/replicas: /);
    expect(() => validateOptions({ shards: '65' })).to.throw(/shards: /);
    expect(validateOptions({ data: 'relative' }).data).to.equal(join(process.cwd(), 'relative'));
  });

  it('advertises the only IPv4 address, or else the only IPv6 address', () => {
    expect(chooseAddress(undefined, ['10.0.0.1', 'fd00::1'])).to.equal('10.0.0.1:7101');
    expect(chooseAddress(undefined, ['fd00::1'])).to.equal('[fd00::1]:7101');
    expect(chooseAddress('10.0.0.2:7200', ['10.0.0.1'])).to.equal('10.0.0.2:7200');
    expect(() => chooseAddress('[::]:7200', ['10.0.0.1', '10.0.0.2'])).to.throw('10.0.0.1:7200, 10.0.0.2:7200');
  });

  it('quotes an invitation only if a shell would expand it', () => {
    expect(formatJoinInstructions('10.0.0.1:7101/j@c/x')).to.contain('echo 10.0.0.1:7101/j@c/x |');
    expect(formatJoinInstructions('[fd00::1]:7101/j@c/x')).to.contain("echo '[fd00::1]:7101/j@c/x' |");
  });

  describe('with a data directory', () => {
    const IDENTITY_JSON = '{"incarnation": "1", "founders": []}';
    let data: string;
    const writeDataFile = (path: string, text = '') => {
      mkdirSync(dirname(join(data, path)), { recursive: true });
      writeFileSync(join(data, path), text);
    };
    beforeEach(() => {
      data = mkdtempSync(join(tmpdir(), 'concord-data-'));
      mkdirSync(join(data, 'lost+found'));
    });
    afterEach(() => rmSync(data, { recursive: true }));

    it('accepts the leftovers of a node that stored no data, and rejects other files', () => {
      mkdirSync(join(data, 'log'));
      for (const path of ['node.log', 'disk-probe', '.doctor-7', '.unnamed/1']) writeDataFile(path);
      checkDirectoryUnused(data);
      writeDataFile('notes.txt');
      expect(() => checkDirectoryUnused(data)).to.throw(/already contains notes.txt/);
      writeDataFile('log/syslog');
      expect(() => checkDirectoryUnused(data)).to.throw(/already contains log/);
    });

    for (const markerFile of ['identity.json', 'identity.json.deleted', 'log/restore-in-progress'])
      it(`deletes only the node's files if the directory contains ${markerFile}`, () => {
        for (const path of ['log/1', 'base.damaged-1/1', 'node.log', 'node.3.lock', 'notes.txt']) writeDataFile(path);
        writeDataFile(markerFile, IDENTITY_JSON);
        expect(isNodeDirectory(data, false)).to.equal(true);
        deleteNodeFiles(data);
        expect(readdirSync(data).sort()).to.deep.equal(['lost+found', 'notes.txt']);
      });

    it('deletes the certificate files with their temporary copies, and no other file', () => {
      for (const path of ['key.pem', 'key.pem.0a1b2c3d', 'ca.pem', 'members.txt.draft', 'key.pem.saved'])
        writeDataFile(path);
      deleteCertificateFiles(data);
      expect(readdirSync(data).sort()).to.deep.equal(['key.pem.saved', 'lost+found']);
    });

    it('deletes nothing if the directory never held a node', () => {
      for (const path of ['log/syslog', 'files/photo', 'lib/state']) writeDataFile(path);
      writeDataFile('identity.json', '{"user": "ann"}');
      deleteNodeFiles(data);
      expect(readdirSync(data).sort()).to.deep.equal(['files', 'identity.json', 'lib', 'log', 'lost+found']);
    });

    it('treats `log` and `files` without an identity file as node data only if setup once found the directory empty', () => {
      expect(isNodeDirectory(data, false)).to.equal(true);
      for (const path of ['log/1', 'files/1']) writeDataFile(path);
      expect([isNodeDirectory(data, false), isNodeDirectory(data, true)]).to.deep.equal([false, true]);
    });
  });
});

describe('the systemd unit', () => {
  const baseOptions: UnitOptions = {
    program: ['/usr/bin/node', '/opt/main.js'],
    user: 'concord',
    writableDirectories: ['/data'],
  };
  const unitLinesOf = (options: Partial<UnitOptions>) => renderUnit({ ...baseOptions, ...options }).split('\n');

  it("always restarts the node, except after a configuration error or the node's removal", () => {
    expect(unitLinesOf({})).to.include.members([
      'User=concord',
      'ExecStart=/usr/bin/node --initial-old-space-size=64 /opt/main.js --config /etc/concord/node.yaml',
      'ReadWritePaths=-/data',
      'Restart=always',
      'StartLimitIntervalSec=0',
      'RestartPreventExitStatus=2 3',
    ]);
  });

  it('quotes paths with spaces', () => {
    expect(
      unitLinesOf({ program: ['/usr/bin/node', '/my tools/main.js'], writableDirectories: ['/my data'] }),
    ).to.include.members([
      'ExecStart=/usr/bin/node --initial-old-space-size=64 "/my tools/main.js" --config /etc/concord/node.yaml',
      'ReadWritePaths="-/my data"',
    ]);
  });

  it('rejects paths with characters that systemd interprets', () => {
    for (const character of '%$"\'\\\n')
      expect(() => unitLinesOf({ writableDirectories: [`/a${character}b`] })).to.throw(/special/);
  });

  it('relaxes only those sandbox restrictions that would keep the node from running', () => {
    expect(unitLinesOf({})).to.include.members(['ProtectHome=yes', 'PrivateTmp=yes', 'AmbientCapabilities=']);
    expect(unitLinesOf({ program: ['/home/ann/.nvm/node', '/opt/main.js'] })).to.include('ProtectHome=read-only');
    expect(unitLinesOf({ writableDirectories: ['/var/tmp/data'] })).to.include('PrivateTmp=no');
    expect(unitLinesOf({ hasPrivilegedPort: true })).to.include('AmbientCapabilities=CAP_NET_BIND_SERVICE');
  });

  if (existsSync(SYSTEMD_ANALYZE_PATH))
    it('passes systemd-analyze with an exposure score of at most 3, even with a privileged port and an extra writable directory', () => {
      const directory = mkdtempSync(join(tmpdir(), 'concord-unit-'));
      const unit = join(directory, 'concord-node.service');
      const program = [process.execPath, '/home/my tools/main.js'];
      writeFileSync(
        unit,
        renderUnit({ ...baseOptions, program, writableDirectories: ['/tmp/my data'], hasPrivilegedPort: true }),
      );
      const analyze = (...args: string[]) => spawnSync(SYSTEMD_ANALYZE_PATH, [...args, unit], { encoding: 'utf8' });
      const [verified, scored] = [analyze('verify'), analyze('security', '--offline=true', '--threshold=30')];
      rmSync(directory, { recursive: true });
      expect({ status: verified.status, stderr: verified.stderr }).to.deep.equal({ status: 0, stderr: '' });
      // `systemd-analyze` supports `--offline` only since systemd 250.
      if (/unrecognized option/.test(scored.stderr)) return;
      expect(scored.status, scored.stdout).to.equal(0);
    });
});

describe('the native binary of lmdb', () => {
  const binary = new URL('../../../../../../node_modules/@lmdb/lmdb-linux-x64/node.napi.glibc.node', import.meta.url);

  if (existsSync(binary))
    it('needs exactly the glibc and libstdc++ versions that Concord documents', () => {
      const text = readFileSync(binary, 'latin1');
      const newest = (library: string) =>
        [...text.matchAll(new RegExp(`${library}_(\\d[\\d.]*)`, 'g'))]
          .map(([, version = '']) => version)
          .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
          .at(-1);
      expect([newest('GLIBC'), newest('GLIBCXX')]).to.deep.equal([GLIBC_MIN, GLIBCXX_MIN]);
    });

  it('gets an explanatory error message if it fails to load', () => {
    const old = { code: 'ERR_DLOPEN_FAILED', message: "/lib/libc.so.6: version `GLIBC_2.33' not found" };
    expect(explainNativeError(old)).to.contain('needs glibc 2.34');
    expect(explainNativeError(new Error('No native build was found for'), 'linux-s390x')).to.contain('linux-s390x');
    expect(explainNativeError(new Error('another error'))).to.equal(null);
  });
});
