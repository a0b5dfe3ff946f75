/** The cache workload with watches that open and close, so that its register check covers forwarded writes. */
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SeedConfig } from '../../seeds/seed-config.js';
import { CacheWorkload } from '../cache-workload.js';
import type { FeatureContext } from './context.js';

/** With these values, a key is watched for about half of the time. */
const WATCH_CHANCE = 0.03;
const WATCH_LIFETIME_MS_MAX = 3000;

export class WatchedCacheWorkload extends CacheWorkload {
  readonly #context: FeatureContext;
  readonly #keys: SeedConfig['caches']['keys'];

  constructor(context: FeatureContext, config: SeedConfig) {
    super(context.cluster, config, context.dice);
    this.#context = context;
    this.#keys = config.caches.keys;
  }

  override runRandomAction(client: Cluster): Promise<unknown> {
    const { dice, cluster } = this.#context;
    if (dice.happens(WATCH_CHANCE)) {
      const watch = dice.happens(0.5) ? client.cache().watchPrefix('') : client.cache().watch(dice.pick(this.#keys));
      cluster.processOf(client.clientId).after(dice.between(1, WATCH_LIFETIME_MS_MAX), () => watch.close());
    }
    return super.runRandomAction(client);
  }

  override check(): void {
    super.check();
    const context = this.#context;
    for (const group of context.cluster.groups.slice(1)) {
      const commands = context.completedCommands(group);
      const caches = new Set(commands.flatMap(({ operation, session }) => (operation === 'line.give' ? session : [])));
      const writes = commands.filter(({ operation, session }) => operation === 'line.write' && caches.has(session));
      context.recordCoverage('forwarded write', writes.length);
      const refusals = commands.filter((command) => command.operation === 'line.take' && command.result[0] === 0);
      context.recordCoverage('refused ownership', refusals.length);
    }
  }
}
