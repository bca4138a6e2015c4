//! The bank workload: several writers transfer money between accounts, while readers add up all
//! balances.
//!
//! A transfer updates two accounts and the writer's counter in one transaction, so the total is the
//! same in every snapshot. Transfers commute, so the counters alone determine every balance,
//! however the writers interleave.

use super::workload::{NewValue, StreamOp, Task, WriteVia};
use crate::lab::model::oracle::{Pairs, Violation, ensure, expect_ok};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::apply_in_transaction;
use crate::{Db, Durability, Result, SeqNo, Transaction, WriteBatch};

/// Number of accounts.
const ACCOUNTS: u64 = 60;

/// The initial balance of each account.
const DEPOSIT: i64 = 1000;

/// The sum of all balances, at any time.
const TOTAL: i64 = DEPOSIT * ACCOUNTS as i64;

fn account(number: u64) -> Vec<u8> {
    format!("account{number:03}").into_bytes()
}

fn balance(value: &[u8]) -> Option<i64> {
    std::str::from_utf8(value).ok()?.trim_end().parse().ok()
}

/// Encodes a balance. The value is padded, so that flushes are frequent.
fn encode_balance(balance: i64) -> Vec<u8> {
    format!("{balance:<150}").into_bytes()
}

/// The initial balances.
pub(super) fn deposits() -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    (0..ACCOUNTS).map(|number| (account(number), encode_balance(DEPOSIT)))
}

/// Creates the accounts in one batch, if there are none.
pub(super) fn create_accounts(db: &Db) -> Result<()> {
    if db.get(account(0))?.is_some() {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    for (account, deposit) in deposits() {
        batch.put(account, deposit);
    }
    db.write(batch, Durability::Sync).map(drop)
}

/// Generates a random transfer.
pub(crate) fn transfer(rng: &mut SeededRng) -> (WriteVia, Task) {
    let from = rng.below(ACCOUNTS);
    let to = (from + 1 + rng.below(ACCOUNTS - 1)) % ACCOUNTS;
    let via = if rng.below(10) == 0 { WriteVia::Synced } else { WriteVia::Buffered };
    (via, Task::Transfer { from, to, amount: 1 + rng.below(50) })
}

/// Reads two accounts, writes their new balances and the writer's counter, and returns the last
/// sequence number.
pub(super) fn perform(tx: &mut Transaction, op: &StreamOp, from: u64, to: u64) -> Result<SeqNo> {
    // Delete an account and roll that back, to exercise `undo_to`.
    let mark = tx.mark();
    let robbed = account((to + 1) % ACCOUNTS);
    tx.delete(&robbed).get(&robbed)?;
    tx.undo_to(mark);

    let mut before = Pairs::new();
    for account in [account(from), account(to)] {
        if let Some(value) = tx.get(&account)? {
            before.insert(account, value.to_vec());
        }
    }
    Ok(apply_in_transaction(tx, &op.batch(&before)))
}

/// Returns the balances of two accounts after a transfer. A missing account is treated as 0, and
/// the next check of the total detects it.
pub(super) fn balances_after_transfer(
    before: &Pairs,
    from: u64,
    to: u64,
    amount: u64,
) -> Vec<NewValue> {
    let change = |number: u64, more: i64| {
        let account = account(number);
        let balance = before.get(&account).and_then(|value| balance(value)).unwrap_or(0);
        (account, Some(encode_balance(balance + more)))
    };
    vec![change(from, -(amount as i64)), change(to, amount as i64)]
}

/// Checks the total of all balances in a new snapshot, both with a scan and with gets.
pub(crate) fn check_total(db: &Db) -> Result<(), Violation> {
    let snapshot = db.snapshot();
    let values = expect_ok("reading the accounts", snapshot.multi_get((0..ACCOUNTS).map(account)))?;
    let scanned = snapshot.prefix("account").map(|pair| pair.map(|(_, value)| Some(value)));
    for (way, values) in [("scan", expect_ok("a scan", scanned.collect())?), ("get", values)] {
        let balances: Vec<i64> = values.iter().flatten().filter_map(|it| balance(it)).collect();
        let count = balances.len() as u64;
        let sum: i64 = balances.iter().sum();
        let expected = format_args!("a total of {TOTAL} in {ACCOUNTS} accounts");
        let found = format_args!(
            "{sum} in {count} accounts, read by a {way} at snapshot {}",
            snapshot.seqno()
        );
        ensure(count == ACCOUNTS && sum == TOTAL, expected, found)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::workers::workload::{StreamKind, StreamModel, Streams};

    /// Transfers preserve the total, and `check_total` fails if a single balance is changed.
    #[test]
    fn money_is_neither_made_nor_lost() {
        let mut model = StreamModel::new(Streams::new(StreamKind::Bank, 5, 0));
        model.advance(&[50, 51, 52, 53]);
        let balances = model.content.values().filter(|value| value.len() == 150);
        assert_eq!(balances.filter_map(|value| balance(value)).sum::<i64>(), TOTAL);

        let home = tempfile::tempdir().unwrap();
        let db = Db::open(home.path()).unwrap();
        create_accounts(&db).unwrap();
        assert_eq!(check_total(&db), Ok(()));
        db.put(account(3), encode_balance(999)).unwrap();
        assert!(check_total(&db).is_err());
    }
}
