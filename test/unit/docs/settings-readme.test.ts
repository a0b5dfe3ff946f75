/** Tests that node/docs/settings.md and the example file match the settings registry. UPDATE=1 regenerates both. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { DEFAULT_CACHE_SETTINGS } from '../../../node/cache/node-cache.js';
import { readConfig } from '../../../node/process/config/config.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../node/raft/types.js';
import { baseUnitOfSetting, formatQuantity } from '../../../protocol/config/quantity.js';
import {
  ALL_SETTINGS,
  SETTINGS,
  type SettingDeclaration,
  toEnvVarName,
  toFlagName,
} from '../../../protocol/config/settings.js';
import { projectRoot } from '../../mutations/project-files.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

const EXAMPLE_PATH = 'configs/node.example.yaml';
/** The settings that are active in the example file, for the first node of a cluster. */
const EXAMPLE_VALUES: Readonly<Record<string, string>> = {
  id: 'n1',
  listen: '10.0.0.11:7101',
  data: '/var/lib/concord',
  peers: '{ n1: "10.0.0.11:7101", n2: "10.0.0.12:7101", n3: "10.0.0.13:7101" }',
  cert: '/etc/concord/cert.pem',
  key: '/etc/concord/key.pem',
  ca: '/etc/concord/ca.pem',
};

function formatDefault(name: string, { default: defaultValue, kind }: SettingDeclaration): string {
  if (defaultValue === undefined) return 'required';
  return typeof defaultValue === 'number' && kind === 'number'
    ? formatQuantity(defaultValue, baseUnitOfSetting(name))
    : String(defaultValue) || '-';
}

function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Formats the allowed range of a numeric setting. Returns '' for any other setting. */
function formatRange(name: string, { min, max }: SettingDeclaration): string {
  if (min === undefined || max === undefined) return '';
  return `${formatQuantity(min, baseUnitOfSetting(name))} to ${formatQuantity(max, baseUnitOfSetting(name))}`;
}

function renderReference(): string {
  const parts = new Set(ALL_SETTINGS.map(([, { part }]) => part));
  const sections = [...parts].map((part) => {
    const rows = ALL_SETTINGS.filter(([, setting]) => setting.part === part).map(([name, setting]) => {
      const cells = [
        `\`${name}\``,
        `\`${toFlagName(name)}\``,
        formatDefault(name, setting),
        formatRange(name, setting) || '-',
      ];
      return `| ${cells.join(' | ')} | ${capitalize(setting.meaning)}. |`;
    });
    const header = ['| Setting | Flag | Default | Range | Description |', '|---|---|---|---|---|'];
    return [`## ${capitalize(part)}`, '', ...header, ...rows].join('\n');
  });
  return sections.join('\n\n');
}

function renderExample(): string {
  let part = '';
  const lines = ALL_SETTINGS.flatMap(([name, setting]) => {
    const heading = setting.part === part ? [] : ['', `# --- ${capitalize(setting.part)} ---`];
    part = setting.part;
    const { default: defaultValue, min, meaning } = setting;
    const formatValue = (value: unknown) =>
      typeof value === 'number' ? formatQuantity(value, baseUnitOfSetting(name)) : String(value);
    const range = min === undefined ? '' : ` Range: ${formatRange(name, setting)}.`;
    const value = EXAMPLE_VALUES[name] ?? formatValue(defaultValue);
    // A commented-out setting shows its default, so uncommenting it changes nothing.
    return [
      ...heading,
      `# ${capitalize(meaning)}.${range}`,
      `${name in EXAMPLE_VALUES ? '' : '#'}${name}: ${value}`.trimEnd(),
    ];
  });
  const header = [
    '# Settings for the first of three nodes on separate machines. Start it with `concord-node --config node.yaml`.',
    '# Settings that are commented out show their defaults.',
    `# Each setting is also a flag (${toFlagName('election_ms')}) and an environment variable (${toEnvVarName('election_ms')}).`,
    '# Flags override environment variables, which override this file.',
    '',
    "# Version of this file's format.",
    'version: 1',
  ];
  return `${[...header, ...lines].join('\n')}\n`;
}

describe('documentation of node settings', () => {
  it('lists every setting in node/docs/settings.md', () => {
    const page = readGeneratedPage('node/docs/settings.md', 'settings', renderReference());
    expect(page).to.equal(replaceSection(page, 'settings', renderReference()));
  });

  it('has an up-to-date example file that a node accepts', () => {
    const file = join(projectRoot(), EXAMPLE_PATH);
    if (process.env['UPDATE'] === '1') writeFileSync(file, renderExample());
    expect(readFileSync(file, 'utf8')).to.equal(renderExample());
    expect(Object.keys(parse(renderExample()))).to.deep.equal([
      'version',
      ...Object.keys(SETTINGS).filter((name) => name in EXAMPLE_VALUES),
    ]);
    expect(readConfig(['--config', file], '1')).to.deep.include({ id: 'n1', listen: '10.0.0.11:7101', join: [] });
  });

  it('states the same defaults as the Raft and cache modules use', () => {
    const { election_ms, heartbeat_ms } = DEFAULT_RAFT_SETTINGS;
    const { flush_ms, lines_max, bytes_max } = DEFAULT_CACHE_SETTINGS;
    const defaults = (...names: (keyof typeof SETTINGS)[]) =>
      names.map((name) => (SETTINGS[name] as SettingDeclaration).default);
    expect(defaults('election_ms', 'heartbeat_ms')).to.deep.equal([election_ms, heartbeat_ms]);
    expect(defaults('cache_flush_ms', 'cache_lines', 'cache_bytes')).to.deep.equal([flush_ms, lines_max, bytes_max]);
  });
});
