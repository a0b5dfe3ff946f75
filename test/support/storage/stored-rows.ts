/** Changes rows in the state store of a stopped node. The rows get valid checksums, as if a bug had written them. */
import { promisify } from 'node:util';
import { keyPrefixOf } from '../../../node/engine/tables/checkpoint-view.js';
import { RowPacker } from '../../../node/environment/packed-rows.js';
import { rowsAfter, type StateStoreProvider } from '../../../node/environment/state-store.js';
import { readCheckpointMetadata } from '../../../node/storage/checkpoint-metadata.js';

/** Changes the first row of a table in a Raft group's checkpoint. `data` is the node's data directory. */
export async function alterRow(
  stores: StateStoreProvider,
  data: string,
  { group, table }: { readonly group: string; readonly table: string },
  alter: (value: Buffer) => Buffer,
): Promise<void> {
  const store = await promisify(stores.open.bind(stores))(`${data}/base`);
  const space = store && readCheckpointMetadata(store).get(group)?.space;
  if (store == null || space == null) throw new Error(`${data} has no checkpoint of ${group}`);
  const prefix = keyPrefixOf(table);
  const [row] = rowsAfter(store, space, prefix);
  if (!row?.key.subarray(0, prefix.length).equals(prefix)) throw new Error(`${group} has no row in ${table}`);
  const packer = new RowPacker(1);
  packer.put(row.key, alter(Buffer.from(row.value)));
  const write = store.begin();
  write.add(space, packer.take());
  await promisify(write.commit.bind(write))(null);
  await promisify(store.close.bind(store))();
}

/** Flips a bit in a row's last byte. In the `messages` table, that byte belongs to the row's last message body. */
export function alterLastByte(value: Buffer): Buffer {
  return Buffer.concat([value.subarray(0, -1), Buffer.from([(value.at(-1) ?? 0) ^ 1])]);
}
