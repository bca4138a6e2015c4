//! A table of users by id, with a unique index on the email address.
//!
//! ```text
//! cargo run --example typed_table
//! ```

use beachdb::{CodecError, Db, Readable, Result, Transaction, TypedKeyspace, TypedValue};

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct User {
    name: String,
    email: String,
}

impl TypedValue for User {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(serde_json::to_vec(self)?)
    }

    fn decode(bytes: &[u8]) -> Result<User, CodecError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

#[derive(Debug, thiserror::Error)]
enum SaveError {
    #[error("the address {0} is taken")]
    Taken(String),
    #[error(transparent)]
    Store(#[from] beachdb::Error),
}

struct Users {
    rows: TypedKeyspace<i64, User>,
    by_email: TypedKeyspace<String, i64>,
}

impl Users {
    fn insert(&self, tx: &mut Transaction, user: &User) -> Result<i64, SaveError> {
        let id = tx.increment("last user id", 1)?;
        self.save(tx, id, user).map(|()| id)
    }

    fn save(&self, tx: &mut Transaction, id: i64, user: &User) -> Result<(), SaveError> {
        if self.by_email.within(tx).get(&user.email)?.is_some_and(|owner| owner != id) {
            return Err(SaveError::Taken(user.email.clone()));
        }
        if let Some(old) = self.rows.within(tx).get(id)? {
            self.by_email.within(tx).delete(old.email);
        }
        self.rows.within(tx).put(id, user)?;
        self.by_email.within(tx).put(&user.email, &id)?;
        Ok(())
    }

    /// Pass a snapshot or a transaction as `view`, so that the index and the row agree.
    fn find(&self, view: &impl Readable, email: &str) -> Result<Option<User>> {
        let Some(id) = self.by_email.at(view).get(email)? else { return Ok(None) };
        self.rows.at(view).get(id)
    }
}

fn main() -> Result<(), SaveError> {
    let db = Db::in_memory()?;
    let (rows, by_email) = (db.open_keyspace("users")?, db.open_keyspace("users by email")?);
    let users = Users { rows: rows.typed(), by_email: by_email.typed() };

    let mut ada = User { name: "Ada".into(), email: "ada@home".into() };
    let id = db.transaction(|tx| users.insert(tx, &ada))?;
    assert!(matches!(db.transaction(|tx| users.insert(tx, &ada)), Err(SaveError::Taken(_))));

    ada.email = "ada@work".into();
    db.transaction(|tx| users.save(tx, id, &ada))?;
    assert_eq!(users.find(&db.snapshot(), "ada@home")?, None);
    assert_eq!(users.find(&db.snapshot(), "ada@work")?, Some(ada));
    println!("{} user", users.rows.len()?);
    Ok(db.close()?)
}
