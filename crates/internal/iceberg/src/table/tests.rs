//! Tests of a table in a folder, against a model of its rows.

use ottla_base::random::Random;
use ottla_schemas::rows::{Cell, Member, Row, Shape};
use ottla_tables::{Appended, Ledger};

use super::*;

fn source() -> Arc<Source> {
    let members = [
        ("partition", Shape::Int),
        ("offset", Shape::Long),
        ("time", Shape::Timestamp),
        ("key", Shape::Bytes),
    ];
    Source::new(members.map(|(name, shape)| Member::new(name, shape)).into())
}

fn commit(tenure: &mut Tenure, ledger: &mut Ledger) {
    let offset = tenure.begin_commit(ledger).unwrap();
    tenure.handle_appended(Appended::Committed);
    ledger.apply(offset, "t", Some(b"{}"));
}

async fn open(store: &Store, stored: Option<&Stored>, source: &Source) -> Table {
    let mut table = match stored {
        Some(stored) => Table::load(store, stored).await.unwrap(),
        None => Table::create(format!("{}t", store.url), source).unwrap(),
    };
    table.set_partitioning(ottla_config::topic::table::parse_partitioning("day(time)").unwrap());
    table.begin_keys(store, &std::env::temp_dir()).await.unwrap();
    for file in table.data_files() {
        table.load_keys(store, &file).await.unwrap();
    }
    table
}

async fn rows(store: &Store, table: &Table) -> Vec<(Vec<u8>, i64)> {
    let mut rows = Vec::new();
    for (number, file) in table.data_files() {
        let mut scan = store.scan(&file, &table.layout).await.unwrap();
        while let Some((first, batch)) = scan.next().await.unwrap() {
            let live = identities(&batch)
                .into_iter()
                .zip(first..)
                .filter(|(_, row)| !table.is_deleted(number, *row));
            rows.extend(live.map(|((_, offset, key), _)| (key.to_vec(), offset)));
        }
    }
    rows.sort_unstable();
    rows
}

#[tokio::test]
async fn upserts_survive_merges_sweeps_and_writers_that_never_commit() {
    let dir = tempfile::tempdir().unwrap();
    let warehouse = Warehouse::new(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
    let (store, source, mut random) =
        (warehouse.open(tokio::runtime::Handle::current()), source(), Random::new(7));
    let (mut ledger, mut stored, mut committed, mut offset) = (Ledger::default(), None, BTreeMap::new(), 0);
    let foreign = format!("{}t/data/of-another-program.parquet", store.url);
    store.put(&foreign, "x").await.unwrap();
    for _ in 0..4 {
        let mut tenure = Tenure::new("t", &ledger);
        commit(&mut tenure, &mut ledger);
        let (mut table, mut model) = (open(&store, stored.as_ref(), &source).await, committed.clone());
        assert_eq!(rows(&store, &table).await, Vec::from_iter(model.clone()));
        for round in 0..20 {
            let (mut io, mut row) = (Io { store: &store, tenure: &mut tenure }, Row::default());
            for _ in 0..30 {
                let key = random.below(300).to_be_bytes();
                offset += 1;
                if random.below(5) == 0 {
                    model.remove(&key[..]);
                    table.remove_key(0, &key, offset).unwrap();
                    continue;
                }
                model.insert(key.to_vec(), offset);
                row.reset(0);
                let first = row.set_struct(0, 4).unwrap();
                [0, offset, random.below(2) << 40]
                    .into_iter()
                    .zip(first..)
                    .for_each(|(number, at)| row.set(at, Cell::Integer(number)));
                row.set_bytes(first + 3, &key).unwrap();
                table.prepare(&mut io, &source).await.unwrap();
                table.add(&source, &row).unwrap();
            }
            table.flush(&mut io).await.unwrap();
            let mut staged = table.stage(&mut io, &BTreeMap::new()).await.unwrap();
            if round == 19 {
                break;
            }
            assert_eq!(staged.rows, model.len() as u64);
            table.merge(&mut io, now_ms()).await.unwrap();
            table.expire(i64::MAX, i64::MAX);
            staged = table.stage(&mut io, &BTreeMap::new()).await.unwrap();
            commit(&mut tenure, &mut ledger);
            (stored, committed) = (Some(staged), model.clone());
            if round % 6 == 0 {
                table.sweep(&Io { store: &store, tenure: &mut tenure }).await.unwrap();
                let (files, _) = store.list(&format!("{}t/data/", store.url), None).await.unwrap();
                assert!(files.len() <= 2 * (8 + 16) + 30 && files.contains(&foreign), "{}", files.len());
            }
        }
    }
    assert_eq!(rows(&store, &open(&store, stored.as_ref(), &source).await).await, Vec::from_iter(committed));
}
