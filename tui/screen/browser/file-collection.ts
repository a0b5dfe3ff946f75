/** The browser's list of files, and the replicas, metadata and versions of each. */

import type { ResultOf } from '../../../protocol/schema/operations.js';
import { LISTED_FILE } from '../../../protocol/schema/services/files.js';
import { formatAge, formatCount, formatSize } from '../../format/format.js';
import { formatTableOrNone } from '../../format/table.js';
import { compareNames } from '../../syntax/names.js';
import type { Collection, ListItem } from './collection.js';
import { matchingPages } from './paged-rows.js';
import { textBlock, valueBlock } from './value-text.js';

type FileRow = ResultOf<'file.list'>[number];

export const FILE_COLLECTION: Collection = {
  noun: 'file',
  columns: [
    { header: 'FILE', kind: 'text' },
    { header: 'SIZE', kind: 'number' },
    { header: 'VERSION', kind: 'number' },
    { header: 'AGE', kind: 'number' },
    { header: 'REPLICAS', kind: 'text' },
  ],
  emptyText: 'No files that you can read.',
  example: 'put LOCAL PATH',
  orders: [
    { label: 'largest first', rank: 'size' },
    { label: 'newest first', rank: 'recency' },
  ],
  async *list(request) {
    const { cluster, options, pageRows } = request;
    const readPage = async (after: string) => (await cluster.read('file.list', ['', after, pageRows], options)).value;
    for await (const rows of matchingPages(request, readPage)) yield rows.map(toItem);
  },
  async describe({ cluster: { files }, options }, path) {
    const [file, versions] = await Promise.all([files.stat(path, options), files.versions(path, options)]);
    if (file === undefined) return null;
    const history = versions.map(({ version, size, sha256, age_ms }) => ({
      version,
      size: sha256 === null ? 'removed' : formatSize(size),
      written: `${formatAge(age_ms)} ago`,
    }));
    return {
      fields: [
        ['size', formatSize(file.size) + (file.size < 1000 ? '' : ` (${formatCount(file.size)} bytes)`)],
        ['version', String(file.version)],
        ['written', `${formatAge(file.age_ms)} ago`],
        [
          'expires',
          file.expires_at === null ? '' : `in ${formatAge(file.expires_at - file.modified_at - file.age_ms)}`,
        ],
        ['replicas', formatNodes(file.on)],
        ['missing', { text: formatNodes(file.missing), tone: 'warn' }],
        ['type', file.contentType],
        ['sha256', file.sha256],
      ],
      blocks: [
        ...(Object.keys(file.metadata).length === 0 ? [] : [valueBlock('Metadata', file.metadata)]),
        textBlock('Versions', formatTableOrNone(history)),
      ],
    };
  },
};

function toItem(row: FileRow): ListItem {
  const { path, version, size, age_ms, nodes } = LISTED_FILE.toFields(row);
  const cells = [path, formatSize(size), String(version), formatAge(age_ms), formatNodes(nodes)];
  return { id: path, cursor: path, cells, ranks: { size, recency: -age_ms } };
}

function formatNodes(nodes: readonly string[]): string {
  return [...nodes].sort(compareNames).join(' ');
}
