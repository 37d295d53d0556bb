import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateDelegationTokenOptions;
import org.apache.kafka.clients.admin.DescribeDelegationTokenOptions;
import org.apache.kafka.clients.admin.ExpireDelegationTokenOptions;
import org.apache.kafka.clients.admin.RenewDelegationTokenOptions;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.TokenInformation;

/**
 * Uses delegation tokens on a SASL_PLAINTEXT listener with PLAIN and SCRAM, where each user's password
 * is the name. Arguments: the listener's address, a command, and for some commands a token's id and HMAC.
 */
public final class DelegationTokens {
    private static final long DAY_MS = 24 * 3600 * 1000L;
    private static final String OK = "ok";
    private static final String LOGIN_FAILED = "SaslAuthenticationException";

    private final String address;

    private DelegationTokens(String address) {
        this.address = address;
    }

    public static void main(String[] arguments) throws Exception {
        DelegationTokens tokens = new DelegationTokens(arguments[0]);
        String id = arguments.length > 2 ? arguments[2] : "";
        String hmac = arguments.length > 3 ? arguments[3] : "";
        byte[] bytes = Base64.getDecoder().decode(hmac);
        try (Admin alice = tokens.user("alice")) {
            switch (arguments[1]) {
                case "rights" -> tokens.checkRights(alice);
                case "create" -> {
                    DelegationToken token = Check.await(create(alice, renewedBy(named("CN=a b,O=\u00e4"))));
                    System.out.println(token.tokenInfo().tokenId() + " " + token.hmacAsBase64String());
                }
                case "try-create" -> System.out.println(outcome(create(alice, renewedBy())));
                case "describe" -> {
                    for (DelegationToken token : describe(alice, null)) {
                        System.out.println(token.tokenInfo() + " " + token.hmacAsBase64String());
                    }
                }
                case "expire" -> Check.await(expire(alice, bytes, Long.parseLong(arguments[4])));
                case "accepted" -> Check.reaches(OK, () -> tokens.logIn("256", id, hmac), "the login");
                case "rejected" -> Check.reaches(LOGIN_FAILED, () -> tokens.logIn("256", id, hmac), "the login");
                default -> throw new IllegalArgumentException(arguments[1]);
            }
        }
    }

    /** Needs an authorizer with the super user admin. */
    private void checkRights(Admin alice) throws Exception {
        try (Admin admin = user("admin"); Admin bob = user("bob"); Admin carol = user("carol")) {
            DelegationToken token = Check.await(create(alice, renewedBy(named("bob"))));
            TokenInformation info = token.tokenInfo();
            Check.equal(named("alice"), info.owner(), "the owner");
            Check.equal(DAY_MS, info.expiryTimestamp() - info.issueTimestamp(), "the time until it expires");
            Check.equal(7 * DAY_MS, info.maxTimestamp() - info.issueTimestamp(), "the longest lifetime");
            Check.reaches(List.of(token), () -> describe(bob, null), "what a renewer sees");
            Check.equal(List.of(), describe(carol, null), "what others see");
            Check.equal(List.of(token), describe(admin, List.of(named("bob"))), "the tokens of a renewer");
            Check.equal(List.of(), describe(admin, List.of(named("carol"))), "the tokens of another user");
            Check.equal(List.of(), describe(admin, List.of()), "the tokens of an empty list of owners");
            allow(admin, "carol", AclOperation.DESCRIBE, ResourceType.DELEGATION_TOKEN, info.tokenId());
            Check.reaches(List.of(token), () -> describe(carol, null), "with Describe on the token");

            checkLogins(admin, token);
            checkOtherOwners(admin, bob, carol);
            String invalid = outcome(create(alice, renewedBy(new KafkaPrincipal("Group", "g"))));
            Check.equal("InvalidPrincipalTypeException", invalid, "a group as renewer");

            String mismatch = "DelegationTokenOwnerMismatchException";
            String notFound = "DelegationTokenNotFoundException";
            Check.equal(mismatch, outcome(renew(admin, token.hmac())), "a renewal by a super user");
            Check.equal(mismatch, outcome(expire(carol, token.hmac(), -1)), "an expiry by another user");
            Check.equal(notFound, outcome(renew(alice, new byte[64])), "an unknown HMAC");
            Check.holds(Check.await(renew(bob, token.hmac())) < info.expiryTimestamp(), "a renewal for an hour");
            Check.await(expire(alice, token.hmac(), 0));
            Check.reaches(
                    "DelegationTokenExpiredException",
                    () -> outcome(expire(bob, token.hmac(), 0)),
                    "a token that has expired");
            Check.await(expire(bob, token.hmac(), -1));
            Check.reaches(notFound, () -> outcome(renew(alice, token.hmac())), "a removed token");
            Check.reaches(LOGIN_FAILED, () -> logIn("512", info.tokenId(), token.hmacAsBase64String()), "its login");
        }
    }

    private void checkLogins(Admin admin, DelegationToken token) throws Exception {
        String id = token.tokenInfo().tokenId();
        Check.equal(OK, logIn("256", id, token.hmacAsBase64String()), "SCRAM-SHA-256");
        Check.equal(LOGIN_FAILED, logIn("256", id, "wrong"), "a wrong HMAC");
        try (Admin byToken = withToken("512", id, token.hmacAsBase64String())) {
            String denied = outcome(byToken.describeAcls(AclBindingFilter.ANY).values());
            Check.equal("ClusterAuthorizationException", denied, "without the owner's right");
            allow(admin, "alice", AclOperation.DESCRIBE, ResourceType.CLUSTER, "kafka-cluster");
            Check.reaches(OK, () -> outcome(byToken.describeAcls(AclBindingFilter.ANY).values()), "with it");
            for (Future<?> response : List.of(
                    create(byToken, renewedBy()),
                    renew(byToken, token.hmac()),
                    expire(byToken, token.hmac(), -1),
                    byToken.describeDelegationToken().delegationTokens())) {
                Check.equal("UnsupportedByAuthenticationException", outcome(response), "a request with a token");
            }
        }
    }

    private void checkOtherOwners(Admin admin, Admin bob, Admin carol) throws Exception {
        CreateDelegationTokenOptions forDave = renewedBy().owner(named("dave")).maxlifeTimeMs(DAY_MS / 2);
        Check.equal("DelegationTokenAuthorizationException", outcome(create(carol, forDave)), "for another user");
        allow(admin, "carol", AclOperation.CREATE_TOKENS, ResourceType.USER, "User:dave");
        Check.reaches(OK, () -> outcome(create(carol, forDave)), "with CreateTokens");
        List<KafkaPrincipal> dave = List.of(named("dave"));
        Check.reaches(1, () -> describe(carol, dave).size(), "what the requester sees");
        DelegationToken token = describe(carol, dave).get(0);
        TokenInformation info = token.tokenInfo();
        Check.equal(List.of(named("dave"), named("carol")), List.of(info.owner(), info.tokenRequester()), "principals");
        Check.equal(DAY_MS / 2, info.expiryTimestamp() - info.issueTimestamp(), "the requested lifetime");
        // A KRaft controller finds a token by its HMAC only a moment after it has created it.
        String mismatch = "DelegationTokenOwnerMismatchException";
        Check.reaches(mismatch, () -> outcome(renew(carol, token.hmac())), "its renewal");
        Check.equal(List.of(), describe(bob, dave), "without DescribeTokens");
        allow(admin, "bob", AclOperation.DESCRIBE_TOKENS, ResourceType.USER, "User:dave");
        Check.reaches(List.of(token), () -> describe(bob, dave), "with DescribeTokens");
    }

    private Admin user(String name) {
        return client("PLAIN", "plain.PlainLoginModule required", name, name);
    }

    private Admin withToken(String bits, String id, String hmac) {
        return client("SCRAM-SHA-" + bits, "scram.ScramLoginModule required tokenauth=\"true\"", id, hmac);
    }

    private Admin client(String mechanism, String module, String user, String password) {
        String login = "org.apache.kafka.common.security.%s username=\"%s\" password=\"%s\";";
        return Admin.create(Map.of(
                "bootstrap.servers", address,
                "security.protocol", "SASL_PLAINTEXT",
                "sasl.mechanism", mechanism,
                "sasl.jaas.config", login.formatted(module, user, password)));
    }

    private String logIn(String bits, String id, String hmac) throws Exception {
        try (Admin client = withToken(bits, id, hmac)) {
            return outcome(client.describeCluster().clusterId());
        }
    }

    /** {@link #OK}, or the name of the exception. */
    private static String outcome(Future<?> response) throws Exception {
        try {
            Check.await(response);
            return OK;
        } catch (ExecutionException failed) {
            return failed.getCause().getClass().getSimpleName();
        }
    }

    private static KafkaPrincipal named(String user) {
        return new KafkaPrincipal("User", user);
    }

    private static CreateDelegationTokenOptions renewedBy(KafkaPrincipal... renewers) {
        return new CreateDelegationTokenOptions().renewers(List.of(renewers));
    }

    private static Future<DelegationToken> create(Admin client, CreateDelegationTokenOptions options) {
        return client.createDelegationToken(options).delegationToken();
    }

    private static Future<Long> renew(Admin client, byte[] hmac) {
        RenewDelegationTokenOptions options = new RenewDelegationTokenOptions().renewTimePeriodMs(DAY_MS / 24);
        return client.renewDelegationToken(hmac, options).expiryTimestamp();
    }

    private static Future<Long> expire(Admin client, byte[] hmac, long periodMs) {
        ExpireDelegationTokenOptions options = new ExpireDelegationTokenOptions().expiryTimePeriodMs(periodMs);
        return client.expireDelegationToken(hmac, options).expiryTimestamp();
    }

    private static List<DelegationToken> describe(Admin client, List<KafkaPrincipal> owners) throws Exception {
        DescribeDelegationTokenOptions options = new DescribeDelegationTokenOptions().owners(owners);
        return Check.await(client.describeDelegationToken(options).delegationTokens());
    }

    private static void allow(Admin admin, String user, AclOperation operation, ResourceType type, String name)
            throws Exception {
        AccessControlEntry entry = new AccessControlEntry("User:" + user, "*", operation, AclPermissionType.ALLOW);
        AclBinding binding = new AclBinding(new ResourcePattern(type, name, PatternType.LITERAL), entry);
        Check.await(admin.createAcls(List.of(binding)).all());
    }
}
