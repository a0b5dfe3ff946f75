/**
 * Measures the cost of TLS and authentication. Runs `concord bench queue` on two local clusters, one without and one
 * with certificates and users. The runs alternate, so that other load on the machine affects both clusters equally.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { parsePositiveInteger } from '../soak/arguments.js';
import { CertifiedCluster } from '../support/processes/certified-cluster.js';
import { TestCluster } from '../support/processes/cluster.js';

const CLI_PATH = fileURLToPath(new URL('../../tui/main.js', import.meta.url));

const { rounds, seconds } = new Command('certificates')
  .description('compare queue throughput with and without TLS and authentication')
  .option('--rounds <n>', 'number of runs on each cluster', parsePositiveInteger, 3)
  .option('--seconds <n>', 'duration of each measurement', parsePositiveInteger, 5)
  .parse()
  .opts<{ rounds: number; seconds: number }>();

const clusterOptions = { shards: 32, election_ms: null };
await using plainCluster = await TestCluster.make(clusterOptions);
await plainCluster.start();
await using tlsCluster = await CertifiedCluster.make(clusterOptions);
const secret = await tlsCluster.createUser('bench', 'write all');

interface QueueThroughput {
  readonly in_flight: number;
  readonly per_second: number;
}

function runBench({ addresses }: TestCluster, CONCORD_SECRET: string): Promise<QueueThroughput[]> {
  const args = ['bench', 'queue', '--connect', addresses.join(','), '--seconds', `${seconds}`, '--json'];
  return new Promise((resolve, reject) => {
    execFile(
      process.execPath,
      [CLI_PATH, ...args],
      { env: { ...process.env, CONCORD_SECRET } },
      (error, stdout, stderr) => {
        if (error !== null) reject(new Error(`${error.message}\n${stderr}\n${stdout}`));
        else
          resolve(
            stdout
              .trim()
              .split('\n')
              .map((line) => (JSON.parse(line) as { result: QueueThroughput }).result),
          );
      },
    );
  });
}

for (let round = 1; round <= rounds; round++) {
  const [plainResults, tlsResults] = [await runBench(plainCluster, ''), await runBench(tlsCluster.cluster, secret)];
  for (const [i, plainResult] of plainResults.entries()) {
    const tlsRate = tlsResults[i]?.per_second ?? 0;
    const ratio = (tlsRate / plainResult.per_second).toFixed(2);
    process.stdout.write(
      `${plainResult.in_flight} in flight: plain ${plainResult.per_second}/s, with certificates and users ${tlsRate}/s, ratio ${ratio}\n`,
    );
  }
}
