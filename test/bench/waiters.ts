/**
 * Measures the log entries whose work depends on the number of waits or holds, in real state machines. Each scenario
 * runs with its maximum size and with a quarter of it, so linear work grows 4 times and quadratic work 16 times.
 * An argument selects the scenarios whose names contain it.
 */
import { performance } from 'node:perf_hooks';
import { ENDINGS, SCENARIOS, type Scenario } from '../support/services/crowd-scenarios.js';
import { CrowdedGroup } from '../support/services/crowded-group.js';

/** Returns the CPU time of the slowest entry and of all entries in ms, and the most work of one entry in rows. */
function measure(scenario: Scenario, ending: keyof typeof ENDINGS, size: number) {
  const group = new CrowdedGroup(scenario.group);
  const crowd = scenario.gather(group, size);
  const cost = { worst: 0, total: 0, rows: 0 };
  group.aroundEntry = (apply) => {
    const [start, startUsage] = [performance.now(), process.cpuUsage()];
    const applied = apply();
    const { user, system } = process.cpuUsage(startUsage);
    // The CPU time of the process includes other threads, such as the compiler's.
    const ms = Math.min((user + system) / 1000, performance.now() - start);
    cost.worst = Math.max(cost.worst, ms);
    cost.total += ms;
    cost.rows = Math.max(cost.rows, group.machine.work.spent);
    return applied;
  };
  ENDINGS[ending](group, crowd);
  group.pass(0);
  return cost;
}

console.log('| Scenario | Size | Slowest entry, CPU ms | Largest entry, rows | All entries, CPU ms | Growth |');
console.log('|---|---|---|---|---|---|');
for (const [name, scenario] of Object.entries(SCENARIOS))
  for (const ending of scenario.endings) {
    const title = `${name}: ${ending}`;
    if (!title.includes(process.argv[2] ?? '')) continue;
    const quarter = measure(scenario, ending, scenario.size / 4);
    const { worst, total, rows } = measure(scenario, ending, scenario.size);
    const growth = (total / quarter.total).toFixed(1);
    console.log(
      `| ${title} | ${scenario.size} | ${worst.toFixed(1)} | ${Math.ceil(rows)} | ${total.toFixed(0)} | ${growth} |`,
    );
  }
