//! Names the public paths in `beachdb::cluster`.

use std::result::Result as StdResult;

use beachdb::cluster::{
    ClusterNews, ClusterNode, ClusterStatus, CommitFailure, LEADERLESS_MAX, MemberChange,
    MemberStatus, NOBODY_LEADS, NodeIdentity, NodeOptions, NodeStart, PeerKeys, PeerTls, Proposal,
    ProposalEnd, RaftLog, RaftTypes, Referred, Replica, ShownEntry, StateMachine, StoreMoment,
    TellNews, check, is_of_cluster, is_raft_log, last_proposal, leave,
};

values! { StoreMoment }
variants! { ClusterNews: Leader Ended { 0 } Guest { 0 1 } }
fields! { ClusterNode: address life }
fields! { ClusterStatus: cluster node term leader last committed applied members free_number }
variants! { CommitFailure: NotWritten { 0 } Unknown { 0 } }
variants! { MemberChange: Promote { 0 } Remove { 0 } Transfer { 0 } }
fields! { MemberStatus: node address votes last silent_ms }
fields! { NodeIdentity: cluster node life }
fields! { NodeOptions: number listen name start tls log_size log_options }
members! { NodeOptions: new }
variants! { NodeStart: Again Bootstrap Join { 0 } }
fields! { PeerKeys: acceptor connector }
members! { PeerTls: new renew }
fields! { Proposal: after batch }
variants! { ProposalEnd: Applied Overtaken }
members! { RaftLog: open owner set_owner }
fields! { Referred: socket introduction output input }
members! { Replica:
    ahead_ms change follows hand_over isolate now_ms open refer status step_aside term
}
signatures! { Replica:
    fn commit(
        this: &Replica, term: u64, proposal: Option<Proposal>,
        done: impl FnOnce(StdResult<Option<u64>, CommitFailure>) + Send + 'static
    );
}
fields! { ShownEntry: index leader term batch }
members! { ShownEntry: read }
members! { StateMachine: new store }
fields! { StoreMoment: 0 }
