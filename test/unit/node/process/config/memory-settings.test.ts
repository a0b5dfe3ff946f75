/** Tests how a node fits its memory settings to a memory limit. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { formatConfig, resolveConfig } from '../../../../../node/process/config/config.js';
import { compactionThreshold, heapGrowthPercent } from '../../../../../node/process/runtime/heap.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../../../node/raft/types.js';
import { AMPLE_BUFFER_LIMITS, fitBufferLimits } from '../../../../../protocol/config/buffer-limits.js';
import {
  fitLocalMemorySettings,
  logCacheBytesFor,
  memoryNeededFor,
} from '../../../../../protocol/config/memory-settings.js';
import { parseQuantity } from '../../../../../protocol/config/quantity.js';
import { readConfig as readLocalConfig } from '../../../../../tui/supervisor/config.js';
import { resolveConfigFile } from '../../../../../tui/supervisor/locate.js';
import { projectRoot } from '../../../../mutations/project-files.js';

const MIB = 1 << 20;
const DEFAULTS = { memory_budget: 256 * MIB, cache_bytes: 64 * MIB };
const ARGS = ['--id', 'n1', '--listen', '127.0.0.1:1', '--data', '/data', '--peers', 'n1=127.0.0.1:1'];

function resolveUnder(limit_mib: number, ...flags: string[]) {
  return resolveConfig([...ARGS, ...flags], '1', { variables: {}, addresses: [], memoryLimit: limit_mib * MIB });
}

describe('memory settings under a memory limit', () => {
  it('keep their defaults without a limit and under a large one', () => {
    for (const limit of [Infinity, 1024]) {
      const { config, origins, warnings } = resolveUnder(limit);
      expect(config).to.include(DEFAULTS);
      expect([origins.memory_budget, warnings]).to.deep.equal(['default', []]);
    }
    expect(logCacheBytesFor(2 ** 36)).to.equal(DEFAULT_RAFT_SETTINGS.log_cache_bytes_max);
  });

  it('shrink their defaults to use, but not exceed, the limit', () => {
    for (let limit = 264; limit < 832; limit += 37) {
      const { config, warnings } = resolveUnder(limit);
      expect(memoryNeededFor(config) / MIB).to.be.within(limit - 4, limit);
      expect(warnings).to.deep.equal([]);
    }
  });

  it('show the limit as the origin of a lowered default in --check', () => {
    expect(formatConfig(resolveUnder(400))).to.match(/^memory_budget +\d+ +default for the memory limit of 400MiB$/m);
  });

  it('fit a default around an explicit value', () => {
    const { config, warnings } = resolveUnder(400, '--cache-bytes', '128Mi');
    expect([config.cache_bytes, warnings]).to.deep.equal([128 * MIB, []]);
    expect(memoryNeededFor(config)).to.be.at.most(400 * MIB);
  });

  for (const flags of [
    ['--memory-budget', '256Mi'],
    ['--cache-bytes', '1Gi'],
    ['--memory-budget', '64Gi', '--cache-bytes', '1Mi'],
  ])
    it(`keep ${flags.join(' ')}, and warn with two remedies that each end the warning`, () => {
      const { config, warnings } = resolveUnder(400, ...flags);
      expect(config).to.include({
        [String(flags[0]).slice(2).replace('-', '_')]: parseQuantity(String(flags[1]), 'bytes'),
      });
      const [, values = '', limit = ''] =
        /allows 400MiB.*: set (.*), or raise the limit to (\S+)$/.exec(warnings.join()) ?? [];
      const advised = values.split(' and ').flatMap((pair) => `--${pair.replace('_', '-')}`.split(' '));
      expect(resolveUnder(400, ...advised).warnings).to.deep.equal([]);
      expect(resolveUnder(Number(parseQuantity(limit, 'bytes')) / MIB, ...flags).warnings).to.deep.equal([]);
    });

  it('advise only a higher limit if the smallest defaults do not fit', () => {
    const { config, warnings } = resolveUnder(128);
    expect(config).to.include({ memory_budget: 16 * MIB, cache_bytes: 4 * MIB });
    expect(warnings.join()).to.match(/may kill it: raise the limit to \d+MiB$/);
  });

  it('divide the limit among the nodes of the default local cluster', () => {
    const { settings, nodes } = readLocalConfig(resolveConfigFile(null));
    const fitted = fitLocalMemorySettings(settings, 1536 * MIB, nodes.length);
    expect(nodes.length * memoryNeededFor(fitted)).to.be.below(1536 * MIB);
  });

  it('keep their defaults under the limits of the Helm chart and the Kubernetes manifest', () => {
    const read = (path: string) => readFileSync(join(projectRoot(), 'configs', path), 'utf8');
    const chartLimit = parse(read('helm/concord/values.yaml')).resources.limits.memory;
    for (const limit of [chartLimit, /limits:\s+memory: (\S+)/.exec(read('kubernetes.yaml'))?.[1]])
      expect(parseQuantity(limit, 'bytes')).to.be.at.least(memoryNeededFor(DEFAULTS));
  });

  it('let the heap of a busy node grow fast only if the limit has room for the garbage', () => {
    expect(heapGrowthPercent(true, 32 * MIB, Infinity)).to.equal(100);
    expect(heapGrowthPercent(true, 32 * MIB, 100 * MIB)).to.equal(30);
  });

  it('postpone the compaction of the heap only while the node is busy, and only within the spare memory', () => {
    const node = { memory_budget: 256 * MIB, spareBytes: 192 * MIB, isBusy: true, isLarge: false };
    expect(compactionThreshold(node)).to.equal(256 * MIB);
    expect(compactionThreshold({ ...node, isLarge: true })).to.equal(224 * MIB);
    expect(compactionThreshold({ ...node, isBusy: false })).to.equal(160 * MIB);
    expect(compactionThreshold({ ...node, spareBytes: 100 * MIB })).to.equal(160 * MIB);
    expect(compactionThreshold({ ...node, memory_budget: 8000 * MIB })).to.equal(5192 * MIB);
  });
});

describe('the setting `connections`', () => {
  it('has a default that follows the memory limit, between 1,024 and 32,768', () => {
    const defaults = [300, 512, 1024, 2048, 65_536].map((limit) => resolveUnder(limit).config.connections);
    expect(defaults).to.deep.equal([1024, 1843, 5120, 11_673, 32_768]);
  });

  it('has a default that follows the memory of a machine without a limit', () => {
    const resolved = resolveConfig(ARGS, '1', { variables: {}, addresses: [], machineMemory: 1024 * MIB });
    expect(formatConfig(resolved)).to.match(/^connections +5120 +default for 1024 MiB of memory$/m);
  });

  it('keeps a configured value under any memory limit', () => {
    for (const value of [80, 1024, 32_768])
      expect(resolveUnder(512, '--connections', String(value)).config.connections).to.equal(value);
  });
});

describe('buffers under a memory limit', () => {
  it('have their ample sizes without a limit, whatever the settings', () => {
    for (const settings of [DEFAULTS, { memory_budget: MIB, cache_bytes: MIB }])
      expect(fitBufferLimits(settings, Infinity)).to.deep.equal(AMPLE_BUFFER_LIMITS);
    expect(AMPLE_BUFFER_LIMITS.uncommitted_bytes_max).to.equal(DEFAULT_RAFT_SETTINGS.uncommitted_bytes_max);
  });

  it('grow by no more than the memory that the settings leave unused', () => {
    const totalWith = (spareBytes: number) =>
      Object.values(fitBufferLimits(DEFAULTS, memoryNeededFor(DEFAULTS) + spareBytes)).reduce((a, b) => a + b);
    for (const spareBytes of [MIB, 100 * MIB, 1000 * MIB])
      expect(totalWith(spareBytes) - totalWith(0)).to.be.within(1, spareBytes);
  });

  it('hold the largest request even if the settings do not fit', () => {
    for (const bytes of Object.values(fitBufferLimits(DEFAULTS, MIB))) expect(bytes).to.be.above(MIB);
  });
});
