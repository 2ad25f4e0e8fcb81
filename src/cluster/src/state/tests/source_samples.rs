//! Samples of the records of sources and of image updates, whose bytes [`super::encodings`] checks.

use std::sync::Arc;

use fizz_model::{
    ContentHash, Millis, NodeId, ProjectName, WallTime,
    git::{GitRef, GitUrl},
};

use crate::state::{
    Branch, BranchesRecord, Change, CrashLoop, DataOrigin, FailedRolloutRecord, Failures,
    ImageCheckRecord, KnownImage, PersonRecord, PollRecord, Preview, PreviewCopyKey,
    PreviewCopyRecord, PreviewCopyStage, PreviewSettings, PreviewStage, RepositoryRecord,
    RevisionKey, SecretPath, SourceRecord, SourceRole, SourceSecret, SourceStage,
    SourceStatusRecord, WatchRecord,
};

/// The records of a source that skips prereleases.
pub(super) fn releases() -> [Change; 2] {
    let [Change::Source(project, Some(source)), ..] = changes() else { panic!("no source") };
    let source = SourceRecord::clone(&source).without_prereleases();
    let (url, reference) = source.git.clone().unwrap();
    let poll = PollRecord { heads: [(reference, None)].into(), failure: None };
    [Change::Source(project, Some(Arc::new(source))), Change::Poll(url, Some(Arc::new(poll)))]
}

/// A source with the rights `build` and `data`.
pub(super) fn with_rights() -> Change {
    let [Change::Source(project, Some(source)), ..] = changes() else { panic!("no source") };
    let rights = fizz_model::ProjectRights::ALL;
    let source = SourceRecord { is_trusted: false, rights, ..SourceRecord::clone(&source) };
    Change::Source(project, Some(Arc::new(source)))
}

pub(super) fn changes() -> [Change; 9] {
    let project: ProjectName = "p".parse().unwrap();
    let url: GitUrl = "g@h:r".parse().unwrap();
    let failures =
        Failures { since: WallTime(1), count: 2, retry_at: WallTime(3), reason: "no".into() };
    let source = SourceRecord {
        git: Some((url.clone(), GitRef::Tags("v*".into()))),
        files: vec!["c".into()],
        profiles: vec!["d".into()],
        folder: "/f".into(),
        is_trusted: true,
        rights: fizz_model::ProjectRights::NONE,
        is_paused: false,
        revision: WallTime(2),
        forced: WallTime(1),
        approved: Some(ContentHash(3)),
        role: SourceRole::Plain,
    };
    let status = SourceStatusRecord {
        node: NodeId(1),
        started: WallTime(2),
        trigger: ContentHash(3),
        commit: Some(("c".into(), "s".into())),
        stage: SourceStage::Retrying(failures.clone()),
        deployed: Some((WallTime(4), ContentHash(5))),
    };
    let repository = RepositoryRecord {
        deploy_key: Some("d".into()),
        host_keys: vec!["h".into()],
        age_recipient: "a".into(),
    };
    let heads =
        [(GitRef::DefaultBranch, Some("c".into())), (GitRef::Branch("b".into()), None)].into();
    let poll = PollRecord { heads, failure: Some(failures.clone()) };
    let rollout = FailedRolloutRecord {
        time: WallTime(1),
        version: 3,
        subject: "s".into(),
        reason: "r".into(),
        returned_to: Some(2),
    };
    let check = ImageCheckRecord {
        checked: WallTime(1),
        known: vec![KnownImage { tag: "t".into(), digest: "d".into(), since: WallTime(2) }],
        failure: Some(failures),
        registry_paused_until: WallTime(3),
    };
    let secret = |secret| Change::Secret(SecretPath::Source(secret), None);
    [
        Change::Source(project.clone(), Some(Arc::new(source))),
        Change::SourceStatus(project.clone(), Some(Arc::new(status))),
        Change::Repository(url.clone(), Some(Arc::new(repository))),
        Change::Poll(url.clone(), Some(Arc::new(poll))),
        Change::FailedRollout(project.clone(), Some(Arc::new(rollout))),
        Change::ImageCheck("i".into(), Some(Arc::new(check))),
        secret(SourceSecret::Repository(url)),
        secret(SourceSecret::File(project.clone())),
        secret(SourceSecret::Variable(project, "V".into())),
    ]
}

pub(super) fn watch() -> Change {
    let key = RevisionKey { project: "p".parse().unwrap(), version: 4, content: ContentHash(6) };
    let crash_loop = CrashLoop { at: WallTime(8), reason: "no".to_owned() };
    let crash_loops = [("s".parse().unwrap(), crash_loop)].into();
    let record = WatchRecord {
        rollout_ended: WallTime(7),
        is_complete: true,
        is_abandoned: false,
        crash_loops,
    };
    Change::Watch(key, Some(Arc::new(record)))
}

pub(super) fn previews() -> [Change; 6] {
    let [Change::Source(project, Some(source)), ..] = changes() else { panic!("no source") };
    let with_role = |role| {
        let source = SourceRecord { role, ..SourceRecord::clone(&source) };
        Change::Source(project.clone(), Some(Arc::new(source)))
    };
    let origin = DataOrigin { project: "o".parse().unwrap(), includes_unmasked: true };
    let settings = PreviewSettings {
        branches: "*".into(),
        domain: "d".parse().unwrap(),
        is_public: true,
        limit: 3,
        idle_days: 4,
        origin: Some(origin.clone()),
    };
    let stage = PreviewStage::Ending([NodeId(5)].into());
    let preview =
        Preview { parent: "q".parse().unwrap(), host: "h".parse().unwrap(), origin: None, stage };
    let branch = Branch { commit: "c".into(), pushed: WallTime(6), is_dismissed: true };
    let branches = BranchesRecord { branches: [("b".into(), branch)].into() };
    let variable = SourceSecret::PreviewVariable(project.clone(), "V".into());
    let person = PersonRecord { name: "n".into(), expires: WallTime(7) };
    let copy = PreviewCopyRecord {
        requested: WallTime(8),
        origin,
        data: [("s".into(), "t".into())].into(),
        stage: PreviewCopyStage::Done { taken: WallTime(9), paused: Millis(10) },
    };
    [
        with_role(SourceRole::Parent(settings)),
        with_role(SourceRole::Preview(preview)),
        Change::Branches(project.clone(), Some(Arc::new(branches))),
        Change::Secret(SecretPath::Source(variable), None),
        Change::Person("l".parse().unwrap(), Some(Arc::new(person))),
        Change::PreviewCopy(PreviewCopyKey { project, node: NodeId(11) }, Some(Arc::new(copy))),
    ]
}
