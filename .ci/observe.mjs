// `npm run observe`: monitors the local cluster with the installed Prometheus. Its data is deleted on exit.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Avoids the default port 9090, on which Debian's package starts its own instance when it is installed. */
const ADDRESS = '127.0.0.1:19090';
const HOW_TO_INSTALL = `observe: prometheus was not found in PATH. To install it:
  Debian, Ubuntu: sudo apt install prometheus
  macOS: brew install prometheus
  Other systems: https://prometheus.io/download/
`;

const data = mkdtempSync(join(tmpdir(), 'concord-observe-'));
const child = spawn(
  'prometheus',
  [
    '--config.file=configs/prometheus/prometheus.yml',
    `--storage.tsdb.path=${data}`,
    `--web.listen-address=${ADDRESS}`,
    '--log.level=warn',
  ],
  { stdio: 'inherit' },
);
const finish = (code) => {
  rmSync(data, { recursive: true, force: true });
  process.exitCode = code;
};
child.on('spawn', () => {
  process.stdout.write(
    `Monitoring the local cluster (\`concord up\`) at http://${ADDRESS}/alerts. Stop with Ctrl+C.\n`,
  );
});
child.on('error', (error) => {
  process.stderr.write(error.code === 'ENOENT' ? HOW_TO_INSTALL : `observe: ${error.message}\n`);
  finish(1);
});
child.on('exit', (code) => finish(code ?? 1));
// The terminal sends Ctrl+C to both processes. This one exits after Prometheus has exited.
process.on('SIGINT', () => {});
process.on('SIGTERM', () => child.kill());
