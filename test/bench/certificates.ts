/**
 * What certificates and users cost: `concord bench queue` on two clusters of this machine, one plain and one with both, again and again by turns, so that what
 * else the machine does befalls both.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { CertifiedCluster } from '../integration/certified-cluster.js';
import { TestCluster } from '../integration/cluster.js';

const TERMINAL = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const ROUNDS = 3;
const SECONDS = 5;

const options = { shards: 32, election_ms: null };
await using plain = await TestCluster.make(options);
await plain.start();
await using certified = await CertifiedCluster.make(options);
const secret = await certified.user('bench', 'write all');

interface Figures {
  readonly in_flight: number;
  readonly per_second: number;
}

function bench({ addresses }: TestCluster, CONCORD_SECRET: string): Promise<Figures[]> {
  const words = ['bench', 'queue', '--connect', addresses.join(','), '--seconds', `${SECONDS}`, '--json'];
  return new Promise((resolve, reject) => {
    execFile(
      process.execPath,
      [TERMINAL, ...words],
      { env: { ...process.env, CONCORD_SECRET } },
      (error, out, notes) => {
        if (error !== null) reject(new Error(`${error.message}\n${notes}\n${out}`));
        else
          resolve(
            out
              .trim()
              .split('\n')
              .map((line) => (JSON.parse(line) as { result: Figures }).result),
          );
      },
    );
  });
}

for (let round = 1; round <= ROUNDS; round++) {
  const [without, withBoth] = [await bench(plain, ''), await bench(certified.cluster, secret)];
  for (const [i, one] of without.entries()) {
    const both = withBoth[i]?.per_second ?? 0;
    const share = (both / one.per_second).toFixed(2);
    process.stdout.write(
      `${one.in_flight} in flight: plain ${one.per_second}/s, with certificates and users ${both}/s, ratio ${share}\n`,
    );
  }
}
