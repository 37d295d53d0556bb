//! At a broker's start, encrypts its dynamic passwords with `password.encoder.secret` if ZooKeeper has them
//! under the old secret, or in clear.

use config::ServerConfig;
use config::stored_passwords::is_password;
use controller::MetadataImage;
use controller::config_source::dynamic_overrides;
use controller::zookeeper::{
    ConfigChangeNotification, ConfigEntity, EntityConfigs, ZkNotificationKind, ZnodeContent,
    ZnodePath,
};
use protocol::ids::BrokerId;
use zookeeper::{ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient};

use super::join_cluster::{JoinClusterError, StartupZkSession};

/// The name of a setting, its stored text, and the text that replaces it.
type PasswordReplacement = (String, String, String);

impl StartupZkSession {
    /// The broker must be allowed to register: another process with its id may have another secret. The
    /// live image gets the new texts with the next reading of the settings.
    pub fn encode_passwords(
        &self,
        id: BrokerId,
        replacements: Vec<PasswordReplacement>,
    ) -> Result<(), JoinClusterError> {
        let passwords = replacements.len();
        self.with_zookeeper(async move |zookeeper| replace(zookeeper, id, &replacements).await)?;
        tracing::info!(
            passwords,
            "encrypted this broker's dynamic passwords with password.encoder.secret"
        );
        Ok(())
    }
}

/// Encodes the passwords of the image that are not encrypted with the present secret.
pub fn outdated_passwords(
    config: &ServerConfig,
    image: &MetadataImage,
) -> Vec<PasswordReplacement> {
    let (own, _) = dynamic_overrides(image, config.node_id);
    let passwords = own.iter().filter(|(name, _)| is_password(name));
    let replacements = passwords.filter_map(|(name, stored)| {
        let encoded = config.password_codec.as_ref()?.encode_again(stored)?;
        Some((name.clone(), stored.clone(), encoded))
    });
    replacements.collect()
}

/// A password that a tool has changed meanwhile is kept.
async fn replace(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    replacements: &[PasswordReplacement],
) -> ZkResult<()> {
    let entity = ConfigEntity::Broker(Some(id));
    let znode = ZnodePath::Config(entity.clone());
    while let Some(stored) = zookeeper.read(&znode).await? {
        let mut settings: EntityConfigs = controller::zookeeper::read(&znode, &stored.data)?;
        let unchanged = replacements
            .iter()
            .filter(|(name, old, _)| settings.value(name) == Some(old.as_str()));
        let changes: Vec<_> = unchanged
            .map(|(name, _, new)| (name.clone(), Some(new.clone())))
            .collect();
        if changes.is_empty() {
            break;
        }
        settings.change(&changes);
        let notification = ConfigChangeNotification(entity.clone()).to_bytes();
        let steps = vec![
            ZkWriteOp::put(znode.clone(), settings.to_bytes(), Some(stored.version)),
            ZkWriteOp::Notify(ZkNotificationKind::ConfigChanges, notification),
        ];
        match zookeeper.write(steps).await {
            Err(error) if error.rejected() == Some(&ZkRejectionReason::Changed) => {}
            result => return result.map(drop),
        }
    }
    Ok(())
}
